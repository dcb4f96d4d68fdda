import Glibc
import NFSSessions
import NFSState
import NFSv4
import Support
import Synchronization
import VFS
import XDR

/// A persistent reply cache for the changes that would fail if they ran twice (compare RFC 8881
/// §2.10.6.5). Without failover, it covers only remote file systems, whose direct clients would
/// not notice a crash of the MDS. The previous leader is then the previous process.
///
///     lock the names ─▶ store the intent ─▶ make the change ─▶ queue the outcome ─▶ unlock
///
/// An outcome is stored with the next intent, so only the last intent on a name can lack one. The
/// next leader looks up those names to find the outcomes, before it allows any change. A client
/// repeats its unanswered calls in its old session, and gets success for those that took effect.
///
/// Thread-safe. A thread that needs an intent stored writes all queued records (group commit).
final class IntentJournal<FileSystem: VirtualFileSystem>: Sendable {
  /// How many leaders in a row keep an intent for a client that has not returned.
  private static var takeoverLimit: UInt32 { 3 }
  /// The number of records that even the smallest journal may grow by before it is rewritten.
  private static var minimumGrowth: Int { 4096 }

  private struct Key: Hashable {
    let call: CallID
    let position: UInt32
  }

  private struct Name: Hashable {
    let object: NfsFh4
    let name: [UInt8]
  }

  private struct State {
    var intents: [Key: Intent] = [:]
    var lockedNames: Set<Name> = []
    var queued: [IntentRecord] = []
    /// The number of intents that have been queued, and that have been written or given up.
    var queuedCount = 0, writtenCount = 0
    /// The value of `writtenCount` after the last failed write.
    var failedCount = 0
    /// The number of records that can be appended before the next rewrite.
    var allowance = 0
  }

  let store: any IntentStore
  private let fileSystem: FileSystem
  /// The changes of previous leaders that took effect.
  private let inherited: [CallID: [Intent]]
  /// The exclusive creates among them.
  private let inheritedFiles: [Verifier4: Intent]
  private let state = TableLock(State())
  /// Held by the thread that is writing.
  private let writing = Mutex(())

  /// Finds the outcomes of the previous leader's intents. It blocks on the file system.
  init(store: any IntentStore, fileSystem: FileSystem) {
    self.store = store
    self.fileSystem = fileSystem
    var intents: [Key: Intent] = [:]
    for record in store.inheritedIntents {
      switch record {
      case .intent(let intent): intents[Key(call: intent.call, position: intent.position)] = intent
      case .outcome(let call, let position, let outcome):
        intents[Key(call: call, position: position)]?.outcome = outcome
      }
    }
    // The lookup of a client's name may only just have started. All intents share one second.
    var pauses = 100
    let done = intents.values.compactMap { stored -> Intent? in
      var intent = stored
      intent.takeovers += 1
      if intent.outcome == .unknown {
        let hosts = [intent.caller.address, intent.caller.relay?.address].compactMap(\.self)
        while pauses > 0, hosts.contains(where: fileSystem.isLookingUp) {
          pauses -= 1
          usleep(10_000)
        }
        intent.outcome = (try? Self.observe(intent, in: fileSystem)) ?? .failed
      }
      return intent.outcome != .failed && intent.takeovers <= Self.takeoverLimit ? intent : nil
    }
    inherited = Dictionary(grouping: done, by: \.call)
    let files = done.compactMap { intent in
      if case .createsFile(let verifier) = intent.effect { (verifier, intent) } else { nil }
    }
    inheritedFiles = Dictionary(files) { first, _ in first }
  }

  var count: Int { inherited.count + state.withLock { $0.intents.count } }

  // MARK: Retries

  /// Whether a request in an unknown session repeats one that a previous leader has run.
  func hasRun(_ call: CallID, fingerprint: UInt64, by caller: Caller) -> Bool {
    inherited[call]?.contains { intent in
      // An OPEN needs a live session for its state. See `createdFile`.
      if case .createsFile = intent.effect { return false }
      return intent.fingerprint == fingerprint && intent.isFrom(caller)
    } == true
  }

  /// Returns the change that a previous leader has made for an operation, if any.
  func change(for call: CallID, at position: Int) -> Intent? {
    inherited[call]?.first { $0.position == position }
  }

  /// Returns the file that a previous leader has made for an exclusive create. That leader may have
  /// failed before it stored the verifier in the file.
  func createdFile(with verifier: Verifier4, by caller: Caller) -> NfsFh4? {
    guard let intent = inheritedFiles[verifier], intent.isFrom(caller),
      case .done(let created) = intent.outcome
    else { return nil }
    return created
  }

  // MARK: Changes

  /// Makes a change once its intent is on stable storage.
  /// - Parameters:
  ///   - names: all names that the change affects, each with its directory.
  ///   - body: makes the change, and returns the object that it has created, if any.
  /// - Returns: false, without calling `body`, if another change of these names is in progress.
  /// - Throws: NFS4ERR_DELAY if the intent cannot be stored; the error of `body`.
  func run(
    _ intent: Intent, names: [(FileSystem.Object, [UInt8])], sessions: SessionService,
    _ body: () throws(Nfsstat4) -> NfsFh4?
  ) throws(Nfsstat4) -> Bool {
    let names = names.flatMap { object, name in
      ([object.handle] + fileSystem.otherHandles(of: object)).map { Name(object: $0, name: name) }
    }
    let isLocked = state.withLock { state in
      guard state.lockedNames.isDisjoint(with: names) else { return false }
      state.lockedNames.formUnion(names)
      return true
    }
    guard isLocked else { return false }
    defer { state.withLock { $0.lockedNames.subtract(names) } }
    // If the effect holds already, the change fails or is repeatable, and must not count as made.
    guard (try? Self.observe(intent, in: fileSystem)) == .failed else {
      _ = try body()
      return true
    }
    let key = Key(call: intent.call, position: intent.position)
    let number = state.withLock { state in
      state.intents[key] = intent
      state.queued.append(.intent(intent))
      state.queuedCount += 1
      return state.queuedCount
    }
    var outcome = Intent.Outcome.failed
    defer {
      state.withLock { state in
        state.intents[key]?.outcome = outcome
        state.queued.append(.outcome(key.call, position: key.position, outcome))
      }
    }
    guard write(upTo: number, sessions) else { throw .NFS4ERR_DELAY }
    outcome = .done(created: try body()?.detached())
    return true
  }

  /// Returns once the first `number` intents are stored, or false if they may not be.
  private func write(upTo number: Int, _ sessions: SessionService) -> Bool {
    writing.withLock { _ in
      guard state.withLock({ $0.writtenCount < number }) else {
        return state.withLock { $0.failedCount < number }
      }
      let isRewrite = state.withLock { $0.allowance < $0.queued.count }
      if isRewrite { forgetAnswered(sessions) }
      var (records, count) = state.withLock { state in
        let queued = exchange(&state.queued, with: [])
        state.allowance -= queued.count
        return (isRewrite ? state.intents.values.map { .intent($0) } : queued, state.queuedCount)
      }
      if isRewrite { records += inherited.values.joined().map { IntentRecord.intent($0) } }
      let isStored = store.write(records, replacing: isRewrite)
      state.withLock { state in
        state.writtenCount = count
        if isRewrite { state.allowance = records.count + Self.minimumGrowth }
        if !isStored {
          state.failedCount = count
          state.allowance = 0
        }
      }
      return isStored
    }
  }

  /// Removes the intents that have failed, or whose replies have reached their clients.
  private func forgetAnswered(_ sessions: SessionService) {
    let ended = state.withLock { $0.intents.filter { $0.value.outcome != .unknown } }
    let answered = sessions.withTable { table in
      ended.filter { $0.value.outcome == .failed || table.hasReply(to: $0.key.call) }
    }
    state.withLock { state in
      // An operation that has failed may be running again.
      for (key, intent) in answered where state.intents[key] == intent { state.intents[key] = nil }
    }
  }

  /// Determines from the file system whether an intent's effect holds.
  private static func observe(_ intent: Intent, in fileSystem: FileSystem) throws(Nfsstat4)
    -> Intent.Outcome
  {
    var entry = FileSystem.Object?.none
    var hasAttribute = false
    do throws(Nfsstat4) {
      let object = try fileSystem.object(intent.object, for: intent.caller)
      if intent.effect == .addsAttribute || intent.effect == .removesAttribute {
        // Unlike a value, the names can be read without permission.
        hasAttribute = try !fileSystem.capabilities.xattrs.listExtendedAttributes(
          of: object, after: 0, for: intent.caller
        ) { name, _ in name != intent.name }
      } else {
        entry = try fileSystem.lookup(intent.name, in: object, for: intent.caller)
      }
    } catch {
      guard error == .NFS4ERR_NOENT || error == .NFS4ERR_STALE else { throw error }
    }
    let created = Intent.Outcome.done(created: entry?.handle.detached())
    switch intent.effect {
    case .creates(let type): return entry?.type == type ? created : .failed
    case .createsFile: return entry?.type == .NF4REG ? created : .failed
    case .links(let object): return entry?.handle == object ? .done(created: nil) : .failed
    case .removes(let object): return entry?.handle != object ? .done(created: nil) : .failed
    case .addsAttribute: return hasAttribute ? .done(created: nil) : .failed
    case .removesAttribute: return hasAttribute ? .failed : .done(created: nil)
    }
  }
}

extension Intent {
  fileprivate func isFrom(_ other: Caller) -> Bool {
    caller.principal == other.principal && caller.address == other.address
      && caller.isPrivileged == other.isPrivileged
  }
}

extension MetadataOperations {
  /// Makes a change so that it takes effect once, even if its reply is lost in a failover.
  /// - Parameters:
  ///   - source: a second name that the change affects.
  ///   - created: returns the object that the change has created.
  /// - Throws: NFS4ERR_DELAY while the change has to wait; the error of `body`.
  func once<Value>(
    _ effect: Intent.Effect, _ name: [UInt8], in object: FileSystem.Object,
    source: (FileSystem.Object, [UInt8])? = nil, _ context: inout Context,
    created: KeyPath<Value, FileSystem.Object>? = nil, body: () throws(Nfsstat4) -> Value
  ) throws(Nfsstat4) -> Value {
    guard let intents, intents.store.coversDisks || fileSystem.revalidateTime(of: object) != nil
    else { return try body() }
    let intent = Intent(
      call: CallID(context.ticket), position: UInt32(context.position),
      fingerprint: context.ticket.fingerprint, caller: context.caller,
      object: object.handle.detached(), name: name, effect: effect)
    var value: Value?
    let names = [(object, name)] + (source.map { [$0] } ?? [])
    let hasRun = try intents.run(intent, names: names, sessions: sessions) { () throws(Nfsstat4) in
      value = try body()
      return created.flatMap { value?[keyPath: $0].handle }
    }
    if hasRun, let value { return value }
    throw context.parking.park(until: .settled(object.handle))
  }

  /// Runs an operation of a COMPOUND whose session belonged to a previous leader. The changes that
  /// this leader had made succeed without running again.
  /// - Returns: false if the operation has no effect, so that it can run as usual.
  /// - Throws: NFS4ERR_DEADSESSION for any other operation (RFC 8881 §2.10.6.5).
  func replay(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ context: inout Context,
    _ encoder: inout XDREncoder
  ) throws(OperationFailure) -> Bool {
    let harmless: [NfsOpnum4] = [.OP_PUTFH, .OP_SAVEFH, .OP_RESTOREFH, .OP_GETFH, .OP_GETATTR]
    guard !harmless.contains(opnum) else { return false }
    guard context.mayBlock else { throw OperationFailure(.wouldBlock) }
    guard let intent = intents?.change(for: CallID(context.ticket), at: context.position),
      case .done(let created) = intent.outcome
    else { throw OperationFailure(.NFS4ERR_DEADSESSION) }
    // These values make the client revalidate the directory.
    let unknown = ChangeInfo4(atomic: false, before: 0, after: 0)
    switch opnum {
    case .OP_CREATE:
      try run.run(CREATE.self, &encoder) { arguments throws(Nfsstat4) in
        guard let created else { throw .NFS4ERR_DEADSESSION }
        context.set(try fileSystem.object(created, for: context.caller))
        return CREATE4resok(cinfo: unknown, attrset: arguments.createattrs.attrmask)
      }
    case .OP_LINK: try run.run(LINK.self, &encoder) { _ in LINK4resok(cinfo: unknown) }
    case .OP_REMOVE: try run.run(REMOVE.self, &encoder) { _ in REMOVE4resok(cinfo: unknown) }
    case .OP_RENAME:
      try run.run(RENAME.self, &encoder) { _ in
        RENAME4resok(sourceCinfo: unknown, targetCinfo: unknown)
      }
    case .OP_SETXATTR: try run.run(SETXATTR.self, &encoder) { _ in SETXATTR4resok(info: unknown) }
    case .OP_REMOVEXATTR:
      try run.run(REMOVEXATTR.self, &encoder) { _ in REMOVEXATTR4resok(info: unknown) }
    default: throw OperationFailure(.NFS4ERR_DEADSESSION)
    }
    return true
  }
}
