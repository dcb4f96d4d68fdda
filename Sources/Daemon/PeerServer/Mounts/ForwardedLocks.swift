import Dispatch
import NFSv4
import ONCRPC
import Support
import VFS

/// The read locks that this node's mounts hold, by file. A ``LockSession`` holds them at the MDS.
///
/// This table is the desired state, and the session reconciles the MDS with it. Unlocking therefore
/// cannot fail, and a lock that is granted after its caller has timed out is released.
final class ForwardedLocks: ByteRangeLocking, Sendable {
  typealias Object = ReplicaNode
  typealias OpenFile = ReplicaFile
  typealias Outcome = Result<RangeConflict?, Nfsstat4>

  /// A lock request that waits for the MDS. Each lock holder has at most one at a time.
  struct Request: Sendable {
    enum Kind: Sendable {
      case lock, unlock
      case test(isExclusive: Bool)
    }

    let number: UInt64
    let kind: Kind
    let range: LockRange
    let completion: @Sendable (Outcome) -> Void
  }

  /// The locks of one holder.
  struct Entry: Sendable {
    let handle: NfsFh4
    let credential: OpaqueAuth
    let proxy: PROXY_AS4args
    /// The bytes that clients have locked.
    var granted = RangeSet<UInt64>()
    var request: Request?
  }

  private struct State: Sendable {
    var entries: [UInt64: Entry] = [:]
    /// The existing lock holders that have changed since the last call of `takeChanged`.
    var changed: Set<UInt64> = []
    var lastNumber: UInt64 = 0
    var isUnreachable = false
  }

  /// Yields when the table has changed.
  let wakeUps: AsyncStream<Void>
  let wakeUp: AsyncStream<Void>.Continuation
  private let state = TableLock(State())
  private let forwarder: CallForwarder

  init(forwarder: CallForwarder) {
    self.forwarder = forwarder
    (wakeUps, wakeUp) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  // MARK: Methods that the NFS server calls

  func makeLockHolder(on file: ReplicaFile) -> any RangeLockHolder {
    let entry = Entry(
      handle: file.handle, credential: file.opener.principal.credential,
      proxy: forwarder.proxyArguments(for: file.opener))
    let id = nextNumber()
    state.withLock { $0.entries[id] = entry }
    return Holder(id: id, table: self)
  }

  func conflict(
    with range: LockRange, isExclusive: Bool, on file: ReplicaFile
  ) throws(Nfsstat4) -> RangeConflict? {
    let arguments = LOCKT4args(range, isExclusive: isExclusive, owner: 0)
    return try forwarder.call(on: file.handle, for: file.opener) { builder in
      builder.append(LOCKT.self, arguments)
    } read: { results throws(CompoundError) in
      if let denied = results.denial { return RangeConflict(denied) }
      _ = try results.next(LOCKT.self)
      return nil
    }
  }

  private final class Holder: RangeLockHolder {
    let id: UInt64
    let table: ForwardedLocks

    init(id: UInt64, table: ForwardedLocks) { (self.id, self.table) = (id, table) }

    deinit { table.change(id) { $0 = nil } }

    func lock(_ range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
      guard !isExclusive else { throw .NFS4ERR_ROFS }
      return try table.ask(.lock, range, of: id, timeout: .seconds(4))
    }

    func conflict(with range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict? {
      try table.ask(.test(isExclusive: isExclusive), range, of: id, timeout: .seconds(4))
    }

    func unlock(_ range: LockRange) {
      table.change(id) { $0?.granted.remove(contentsOf: range.bytes) }
      // Wait briefly, so that the MDS normally releases the range before the client gets its reply.
      _ = try? table.ask(.unlock, range, of: id, timeout: .seconds(1))
    }
  }

  private func ask(
    _ kind: Request.Kind, _ range: LockRange, of id: UInt64, timeout: DispatchTimeInterval
  ) throws(Nfsstat4) -> RangeConflict? {
    // Fail fast while the MDS is unreachable, to keep worker threads free for cached files.
    guard !state.withLock({ $0.isUnreachable }) else { throw .NFS4ERR_DELAY }
    let (number, previous) = (nextNumber(), self[id]?.granted ?? RangeSet())
    let outcome: Outcome? = try? waitFor(timeout: timeout) { completion in
      change(id) {
        $0?.request = Request(number: number, kind: kind, range: range, completion: completion)
      }
    }
    if let outcome { return try outcome.get() }
    change(id) { entry in
      entry?.request = nil
      entry?.granted.formIntersection(previous)
    }
    throw .NFS4ERR_DELAY
  }

  private func change(_ id: UInt64, _ body: (inout Entry?) -> Void) {
    state.withLock { state in
      body(&state.entries[id])
      if state.entries[id] == nil { state.changed.remove(id) } else { state.changed.insert(id) }
    }
    wakeUp.yield()
  }

  private func nextNumber() -> UInt64 {
    state.withLock { state in
      state.lastNumber += 1
      return state.lastNumber
    }
  }

  // MARK: Methods that LockSession calls

  /// The number of holders.
  var count: Int { state.withLock { $0.entries.count } }

  subscript(id: UInt64) -> Entry? { state.withLock { $0.entries[id] } }

  /// Returns the holders that have changed, and those of `known` that no longer exist.
  func takeChanged(known: some Sequence<UInt64>) -> [UInt64] {
    state.withLock { state in
      defer { state.changed = [] }
      return known.filter { state.entries[$0] == nil } + state.changed
    }
  }

  /// Completes a request, unless its caller has timed out.
  func complete(_ request: Request, of id: UInt64, _ outcome: Outcome) {
    state.withLock { state in
      guard state.entries[id]?.request?.number == request.number else { return }
      state.entries[id]?.request = nil
      guard case .lock = request.kind, case .success(nil) = outcome else { return }
      state.entries[id]?.granted.insert(contentsOf: request.range.bytes)
    }
    request.completion(outcome)
  }

  /// Forgets a holder's locks because the MDS no longer has them.
  /// - Returns: whether it had any.
  func forget(_ id: UInt64) -> Bool {
    state.withLock { state in
      defer { state.entries[id]?.granted = RangeSet() }
      return state.entries[id]?.granted.isEmpty == false
    }
  }

  /// Records whether the MDS is unreachable. If so, marks every lock holder for reconciliation.
  func setUnreachable(_ isUnreachable: Bool) {
    state.withLock { state in
      state.isUnreachable = isUnreachable
      if isUnreachable { state.changed = Set(state.entries.keys) }
    }
  }

  /// Makes the session reconcile a lock holder with the MDS again when it next wakes up.
  func retry(_ id: UInt64) {
    state.withLock { if $0.entries[id] != nil { $0.changed.insert(id) } }
  }
}

extension LockRange {
  /// The bytes of the range. Only a range that extends to the end of the file ends at `.max`.
  var bytes: Range<UInt64> { offset..<offset + min(count, .max - offset) }

  init(_ bytes: Range<UInt64>) {
    let count = bytes.upperBound == .max ? .max : bytes.upperBound - bytes.lowerBound
    self.init(offset: bytes.lowerBound, count: count)
  }
}

extension RangeConflict {
  init(_ denied: LOCK4denied) {
    self.init(
      range: LockRange(offset: denied.offset, count: denied.length),
      isExclusive: denied.locktype == .WRITE_LT || denied.locktype == .WRITEW_LT, processID: nil)
  }
}

extension StateOwner4 {
  /// The open-owner and lock-owner of a holder. NFSv4.1 ignores the client ID.
  init(holder: UInt64) { self.init(clientid: 0, owner: Array("holder \(holder)".utf8)) }
}

extension LOCKT4args {
  init(_ range: LockRange, isExclusive: Bool, owner: UInt64) {
    self.init(
      locktype: isExclusive ? .WRITE_LT : .READ_LT, offset: range.offset, length: range.count,
      owner: StateOwner4(holder: owner))
  }
}
