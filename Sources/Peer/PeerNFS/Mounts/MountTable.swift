import ClusterWire
import Glibc
import NFSv4
import NIOCore
import ONCRPC
import PeerCache
import PeerDirectories
import Support
import VFS

/// A client that has mounted this peer. Its client ID and sessions are the MDS's.
struct MountClient: Sendable, Equatable {
  struct Session: Sendable, Equatable {
    var id: Sessionid4
    var minorversion: UInt32
    /// The limits of the fore channel, without the slot that the peer keeps for its own calls.
    var channel: ChannelAttrs4
  }

  var clientid: Clientid4
  var owner: ClientOwner4
  /// The connection that created the client ID, without a principal.
  var caller: Caller
  /// Empty while the client recovers from the loss of its session.
  var sessions: [Session] = []
}

/// One open-owner's open of a file.
///
/// A client expects one stateid for it, whose seqid rises by one with each OPEN, whether the peer
/// or the MDS answers. The first of them to answer issues that stateid, and the peer translates.
struct MountOpen: Sendable {
  typealias Key = PROXY_REOPEN4args.Key

  var key: Key
  /// The stateid as the client knows it.
  var stateid: Stateid4
  var opener: Sender
  /// The stateid at the MDS.
  var upstream: StateidOther?
  /// The number of OPENs that the peer has answered, which is the client's seqid minus the MDS's.
  var localCount: UInt32 = 0
  /// Whether the open belongs to the client's previous client ID and may be reclaimed.
  var awaitsReclaim = false
  /// Whether a LOCK or a CLOSE has been relayed. The peer then answers no further OPEN or CLOSE
  /// of this open without the MDS.
  var isUsedAtMDS = false
  /// Whether the client must not be kept from a newer version: it has seen one or has locked the
  /// file, or the MDS may have acknowledged a write without knowing of the open.
  var isOutdated = false
  /// The latest result of PROXY_REOPEN for this open, and the change attribute that came with
  /// it.
  var verdict: PROXY_REOPEN4resok.ReopenStatus?
  var statedChange: Changeid4 = 0

  /// Whether the MDS has answered an OPEN. It then answers all further ones, and the CLOSE.
  var isRelayed: Bool { stateid.seqid != localCount }
}

/// The whole version of a file that the peer has opened without asking the MDS.
struct Pin: Sendable {
  /// How long it can stand in for a file that was overwritten, or that the opener may no longer
  /// read. This is Linux's `acregmax`, for which a client may use its own cache in the same way.
  /// A shorter time mixes versions for slower readers.
  static let overwrittenLifetime = Duration.seconds(60)

  var file: ListedFile
  /// The file's bytes, in the blocks of the cache. Nil until a new process has found them there.
  var slices: [ByteBuffer]?
  /// The opener's rights.
  let access: Access4
  let since: Instant
  /// The region under whose lease the file was opened; nil if an earlier process has opened it.
  var region: PROXY_SYNC.Region?
  /// Whether the pin has the bytes to itself, and they are in its record.
  var isSaved = false

  var data: ByteBuffer { slices?.count == 1 ? slices?[0] ?? ByteBuffer() : (slices ?? []).joined() }
  var byteCount: Int { slices?.reduce(0) { $0 + $1.readableBytes } ?? 0 }
}

/// The clients of a peer's mounts and their opens. It does no I/O: ``MountStore`` saves `changes`.
///
///     OPEN at the peer ─▶ pinned and unsettled ─▶ PROXY_REOPEN ─┬─▶ an open at the MDS
///                                                               └─▶ pinned; each use asks again
///
/// Every open that a client has at the MDS is listed, so that no open gets a second stateid.
/// `assertInvariants(of:)` states the other invariants.
struct MountTable: Sendable {
  typealias Key = MountOpen.Key

  /// A change that has to outlive the process. Nil removes a value.
  enum Change: Sendable {
    case client(Clientid4, MountClient?)
    case open(Key, MountOpen?)
    case pin(Key, Pin?)
    case unsettled(Key, Unsettled?)
  }

  /// An OPEN or a CLOSE that the peer has answered, and that the MDS has not confirmed.
  struct Unsettled: Sendable {
    /// The directory object whose end the peer must not acknowledge until then.
    var source: ObjectName?
    var dueAt = Instant.zero
    /// Whether the MDS may have the file open.
    var wasSent = true
    /// Until when the MDS holds back a change that ends `source`.
    var awaitedUntil = Instant.zero
  }

  /// How long the MDS is not told of an open. A longer time lets more files be closed before that,
  /// and leaves more of them to their pins after a change on the server.
  static let reopenDelay = Duration.seconds(1)
  /// How long a CLOSE waits for others that can share its request.
  static let closeDelay = Duration.milliseconds(250)
  /// How long a pin relies on the cache while the MDS makes no statement. It keeps whole blocks in
  /// memory for that time.
  static let savingDelay = Duration.seconds(2)
  /// The maximum total size of pinned files, in bytes. Further opens are relayed.
  static let pinLimitBytes = 64 << 20

  /// The maximum number of pins, and of unsettled calls. Further calls wait for the MDS. Tests
  /// lower it with the variable P2PNFS_MOUNT_TABLE_LIMIT, which also shrinks the directory cache.
  static var configuredLimit: Int {
    let wanted = getenv("P2PNFS_MOUNT_TABLE_LIMIT").flatMap { Int(String(cString: $0)) }
    return max(1, min(wanted ?? .max, PROXY_SYNC.keyLimit / 2))
  }

  let limit = configuredLimit
  private(set) var clients: [Clientid4: MountClient] = [:]
  private(set) var opens: [Key: MountOpen] = [:]
  private var keys: [StateidOther: Key] = [:]
  private var pins: [NfsFh4: [(key: Key, pin: Pin)]] = [:]
  private(set) var pinCount = 0
  private var pinnedBytes = 0
  private(set) var unsettled: [Key: Unsettled] = [:]
  private var lastStateid = StateidOther.randomOfPeer()
  /// Whether it comes from an earlier process, whose pinned files may no longer be cached.
  var isRestored = false
  /// The changes that have not been saved yet.
  var changes: [Change] = []

  /// The changes that recreate the table.
  var snapshot: [Change] {
    let parts: [[Change]] = [
      clients.map { .client($0, $1) }, opens.map { .open($0, $1) },
      pins.values.joined().map { .pin($0, $1) }, unsettled.map { .unsettled($0, $1) },
    ]
    return Array(parts.joined())
  }

  mutating func apply(_ change: Change) {
    switch change {
    case .client(let clientid, let client):
      clients[clientid] = client
      guard client == nil else { break }
      for key in opens.keys where key.clientid == clientid { apply(.open(key, nil)) }
      for key in unsettled.keys where key.clientid == clientid { apply(.unsettled(key, nil)) }
    case .open(let key, let open):
      assert(open == nil || open?.key == key && clients[key.clientid] != nil)
      if let previous = exchange(&opens[key], with: open) { keys[previous.stateid.other] = nil }
      if let open { keys[open.stateid.other] = key } else { apply(.pin(key, nil)) }
    case .pin(let key, let pin):
      assert(pin == nil || opens[key] != nil)
      guard pin != nil || pins[key.handle] != nil else { return }
      var others = pins.removeValue(forKey: key.handle) ?? []
      let previous = others.firstIndex { $0.key == key }.map { others.remove(at: $0).pin }
      if let pin { others.append((key, pin)) }
      if !others.isEmpty { pins[key.handle] = others }
      guard pin != nil || previous != nil else { return }
      pinCount += (pin == nil ? 0 : 1) - (previous == nil ? 0 : 1)
      pinnedBytes += (pin?.byteCount ?? 0) - (previous?.byteCount ?? 0)
      assert((0...Self.pinLimitBytes).contains(pinnedBytes))
    case .unsettled(let key, let value):
      guard exchange(&unsettled[key], with: value) != nil || value != nil else { return }
    }
    changes.append(change)
  }

  private mutating func save(_ open: MountOpen) { apply(.open(open.key, open)) }

  /// Asserts the table's invariants for `key` in constant time. They hold between operations.
  func assertInvariants(of key: Key) {
    assert(keys.count <= opens.count, "a stateid has outlived its open")
    assert(pins.count <= pinCount && pinCount <= opens.count, "the pins are miscounted")
    assert(!pins.isEmpty || pinCount == 0 && pinnedBytes == 0, "a removed pin is still counted")
    guard let open = opens[key] else { return assert(pin(key) == nil, "a pin has no open") }
    assert(clients[key.clientid] != nil, "an open has no client")
    assert(open.localCount <= open.stateid.seqid, "an OPEN has not raised the seqid")
    assert(
      !open.stateid.other.isOfPeer || keys[open.stateid.other] == key,
      "the peer's stateid does not lead to its open")
    guard open.upstream == nil, open.verdict == nil else { return }
    assert(pin(key) != nil || isRestored, "neither the MDS nor a pin keeps an open file")
    assert(open.awaitsReclaim || unsettled[key] != nil, "the MDS will never learn of an open")
  }

  // MARK: Clients

  /// Records a session that the MDS has created.
  /// - Parameter client: the record to use if the client ID is new.
  /// - Returns: the sessions of the client IDs that the new one replaces.
  mutating func add(_ session: MountClient.Session, of client: MountClient) -> [Sessionid4] {
    var current = clients[client.clientid] ?? client
    if !current.sessions.contains(session) { current.sessions.append(session) }
    apply(.client(current.clientid, current))
    // A restarted MDS can give the kernel's owner to an ordinary user who asks first.
    let replaced = clients.values.filter {
      $0.owner.ownerid == current.owner.ownerid && $0.clientid != current.clientid
        && (current.caller.isPrivileged || !$0.caller.isPrivileged)
    }
    for previous in replaced {
      // The same verifier means that the MDS has lost the client's state, and not the client.
      let kept = opens.values.filter { $0.key.clientid == previous.clientid && $0.upstream == nil }
        .map { ($0, pin($0.key)) }
      apply(.client(previous.clientid, nil))
      for case (var open, let pin?) in kept where previous.owner == current.owner {
        open.key.clientid = current.clientid
        open.awaitsReclaim = true
        // The restarted MDS may acknowledge a write before it learns of this open.
        open.isOutdated = true
        save(open)
        apply(.pin(open.key, pin))
        assertInvariants(of: open.key)
      }
    }
    return replaced.flatMap(\.sessions).map(\.id)
  }

  mutating func endSession(_ id: Sessionid4, of clientid: Clientid4) {
    guard var client = clients[clientid] else { return }
    client.sessions.removeAll { $0.id == id }
    apply(.client(clientid, client))
  }

  /// Forgets the opens that a client has not reclaimed.
  mutating func endReclaim(of clientid: Clientid4) {
    for (key, open) in opens where key.clientid == clientid && open.awaitsReclaim {
      apply(.open(key, nil))
    }
  }

  // MARK: Calls that the peer answers

  /// Returns an open of a client; nil if the stateid is of another kind or not valid.
  func open(_ other: StateidOther, of clientid: Clientid4) -> MountOpen? {
    keys[other].flatMap { opens[$0] }
      .flatMap { $0.key.clientid == clientid && !$0.awaitsReclaim ? $0 : nil }
  }

  /// Opens a file for reading.
  /// - Returns: nil if the MDS must do it.
  mutating func open(_ key: Key, by opener: Sender, pinning pin: Pin) -> Stateid4? {
    defer { assertInvariants(of: key) }
    var open = opens[key] ?? MountOpen(key: key, stateid: newStateid(), opener: opener)
    guard clients[key.clientid] != nil, !open.isRelayed, !open.awaitsReclaim, open.opener == opener,
      open.verdict ?? .done == .done, !open.isUsedAtMDS, open.localCount < Int32.max
    else { return nil }
    let known = self.pin(key)
    let needsPin = known == nil && open.upstream == nil
    let hasCapacity =
      max(pinCount, unsettled.count) < limit
      && pinnedBytes + pin.byteCount <= Self.pinLimitBytes
    guard known?.file.change ?? pin.file.change == pin.file.change, hasCapacity || !needsPin else {
      return nil
    }
    open.localCount += 1
    open.stateid.seqid += 1
    save(open)
    guard needsPin else { return open.stateid }
    apply(.pin(key, pin))
    let pending = Unsettled(
      source: pin.file.source, dueAt: pin.since + Self.reopenDelay, wasSent: unsettled[key] != nil)
    apply(.unsettled(key, pending))
    return open.stateid
  }

  /// Restores an open that the MDS never had, and so cannot let the client reclaim.
  mutating func reclaim(_ key: Key) -> Stateid4? {
    defer { assertInvariants(of: key) }
    guard var open = opens[key], open.awaitsReclaim else { return nil }
    open.stateid = Stateid4(seqid: 1, other: newStateid().other)
    open.localCount = 1
    open.awaitsReclaim = false
    save(open)
    apply(.unsettled(key, Unsettled(source: pin(key)?.file.source)))
    return open.stateid
  }

  /// Closes a file whose OPENs the peer has answered.
  /// - Parameter source: the current directory object that lists the file, if there is one.
  /// - Returns: what the MDS has yet to confirm. Without a source, the reply must wait for that.
  mutating func close(_ stateid: Stateid4, listedIn source: ObjectName?, _ context: Call.Context)
    throws(Detour) -> (key: Key, source: ObjectName?)?
  {
    guard let open = open(stateid.other, of: context.clientid), !open.isRelayed else {
      throw .relay(.openAtMDS)
    }
    guard open.key.handle == context.handle, stateid.seqid <= open.stateid.seqid else {
      throw .fail(.NFS4ERR_BAD_STATEID)
    }
    guard [0, open.stateid.seqid].contains(stateid.seqid) else { throw .fail(.NFS4ERR_OLD_STATEID) }
    defer { assertInvariants(of: open.key) }
    apply(.open(open.key, nil))
    guard open.upstream != nil || unsettled[open.key]?.wasSent == true else {
      apply(.unsettled(open.key, nil))
      return nil
    }
    let source = !open.isUsedAtMDS && unsettled.count < limit ? source : nil
    apply(.unsettled(open.key, Unsettled(source: source, dueAt: context.now + Self.closeDelay)))
    return (open.key, source)
  }

  private mutating func newStateid() -> Stateid4 {
    lastStateid.high += 1
    return Stateid4(seqid: 0, other: lastStateid)
  }

  // MARK: Pins

  private func pin(_ key: Key) -> Pin? { pins[key.handle]?.first { $0.key == key }?.pin }

  /// Gives older pins their own bytes, so that they release their blocks and outlast the cache.
  mutating func savePins(openedBefore time: Instant) {
    for (key, pin) in pins.values.joined() where !pin.isSaved && pin.since <= time { savePin(key) }
  }

  private mutating func savePin(_ key: Key) {
    guard var pin = pin(key), !pin.isSaved, let slices = pin.slices else { return }
    pin.slices = [slices.joined()]
    pin.isSaved = true
    apply(.pin(key, pin))
  }

  /// The pins of an earlier process that refer to the cache.
  var unloadedPins: [(key: Key, file: ListedFile)] {
    pins.values.joined().filter { $0.pin.slices == nil }.map { ($0.key, $0.pin.file) }
  }

  /// Completes one of `unloadedPins`, or removes it if `slices` is nil.
  mutating func loadPin(_ key: Key, _ slices: [ByteBuffer]?) {
    guard var pin = pin(key) else { return }
    pin.slices = slices
    let fits = pinnedBytes + pin.byteCount <= Self.pinLimitBytes
    apply(.pin(key, slices != nil && fits ? pin : nil))
  }

  /// Sets the times of a file that exists only in a client's pins. Nil leaves a time as it is.
  mutating func setTimes(of open: Key, accessed: Nfstime4?, modified: Nfstime4?) {
    for (key, var pin) in pins[open.handle] ?? [] where key.clientid == open.clientid {
      pin.file = pin.file.unlinked(accessed: accessed, modified: modified) ?? pin.file
      apply(.pin(key, pin))
    }
  }

  /// Whether the same client reads the current version of a file, into the same page cache. It
  /// visits all opens, which only an overwritten pin needs.
  private func hasUnpinnedOpen(like key: Key) -> Bool {
    opens.keys.contains { $0.clientid == key.clientid && $0.handle == key.handle && pin($0) == nil }
  }

  /// Returns a pinned open of a file by the same client, address, kind of port and transport. It
  /// prefers the caller's own.
  func pinned(_ handle: NfsFh4, for context: Call.Context) -> (open: MountOpen, pin: Pin)? {
    guard let all = pins[handle] else { return nil }
    var found: (MountOpen, Pin)?
    for (key, pin) in all where key.clientid == context.clientid {
      guard let open = opens[key] else { continue }
      if open.opener == context.sender { return (open, pin) }
      var caller = context.caller
      caller.principal = open.opener.caller.principal
      if open.opener.caller == caller { found = (open, pin) }
    }
    return found
  }

  /// Records that a client is about to see a version of a file. It would cache the pinned bytes of
  /// an overwritten version under the new change attribute, and keep them indefinitely.
  /// - Parameter change: nil if the client needs the current version, whichever that is.
  mutating func show(_ change: Changeid4?, of handle: NfsFh4, to clientid: Clientid4) {
    guard let all = pins[handle] else { return }
    for (key, pin) in all where key.clientid == clientid && pin.file.change != change {
      outdate(key)
    }
  }

  /// Records that the MDS has stopped waiting for this peer, so that it may have acknowledged a
  /// write to a file whose open it has not been told of. The pin must not hide that write.
  /// - Parameter leaseEnd: returns the end of the lease on an object's region; nil if the object
  ///   has ended, because a later renewal does not make the MDS wait longer.
  mutating func outdateUnconfirmedPins(
    now: Instant, leaseEnd: (ObjectName, PROXY_SYNC.Region) -> Instant?
  ) {
    for (key, pending) in unsettled where opens[key]?.verdict == nil {
      guard let pin = pin(key) else { continue }
      let end = pin.region.flatMap { leaseEnd(pin.file.source, $0) } ?? pending.awaitedUntil
      unsettled[key]?.awaitedUntil = end
      if end <= now { outdate(key) }
    }
  }

  private mutating func outdate(_ key: Key) {
    guard var open = opens[key], !exchange(&open.isOutdated, with: true) else { return }
    save(open)
    if open.verdict == .overwritten { apply(.pin(key, nil)) }
  }

  // MARK: PROXY_REOPEN

  /// The state of an open when it was put into a request. The file is closed if `open` is nil.
  struct Sent: Sendable {
    let key: Key
    let open: MountOpen?
    let pin: Pin?
  }

  /// Returns the keys for `PROXY_SYNC4args.withheld`, and makes their calls due.
  mutating func withhold(unless isCurrent: (ObjectName) -> Bool) -> [UInt64] {
    var withheld: Set<UInt64> = []
    for (key, pending) in unsettled {
      guard let source = pending.source, !isCurrent(source) else { continue }
      unsettled[key]?.dueAt = .zero
      withheld.insert(source.key)
    }
    assert(withheld.count <= PROXY_SYNC.keyLimit)
    return Array(withheld)
  }

  /// Returns what to send for an open; nil if there is nothing to tell or ask the MDS.
  mutating func send(_ key: Key) -> Sent? {
    let open = opens[key]
    guard unsettled[key] != nil || pin(key) != nil || open != nil && open?.upstream == nil else {
      return nil
    }
    unsettled[key]?.wasSent = true
    return Sent(key: key, open: open, pin: pin(key))
  }

  /// Applies the MDS's statement.
  /// - Returns: false if the open has to be sent again.
  mutating func settle(_ sent: Sent, by result: PROXY_REOPEN4resok.Result, now: Instant) -> Bool {
    let key = sent.key
    defer { assertInvariants(of: key) }
    guard result.verdict != .undecided else {
      unsettled[key]?.dueAt = now + Self.reopenDelay
      return false
    }
    guard opens[key]?.stateid.other == sent.open?.stateid.other else {
      // The client has closed the file meanwhile, or has opened it again.
      if opens[key] == nil, unsettled[key] == nil { apply(.unsettled(key, Unsettled())) }
      unsettled[key]?.wasSent = true
      return false
    }
    apply(.unsettled(key, nil))
    guard var open = opens[key] else { return true }
    let isRecent = now - (sent.pin?.since ?? now) < Pin.overwrittenLifetime
    let keepsPin =
      switch result.verdict {
      case .done, .excluded: false
      // A further change is one of a file that the MDS knows to be open, as without peers.
      case .overwritten:
        !open.isOutdated && (open.verdict != .overwritten || open.statedChange == result.change)
          && isRecent && !hasUnpinnedOpen(like: key)
      // Other users of the client share its page cache, and may read the current version.
      case .refused: isRecent && (!open.isOutdated || result.modified == sent.pin?.file.modified)
      case .gone, .clientEnded, .undecided: open.upstream == nil
      }
    if result.other != .zero { open.upstream = result.other }
    open.verdict = result.verdict
    open.statedChange = result.change
    save(open)
    // No cache keeps a version that the MDS cannot provide.
    if keepsPin { savePin(key) } else { apply(.pin(key, nil)) }
    return true
  }

  // MARK: Calls that the MDS answers

  /// Records the MDS's reply to a client's OPEN.
  /// - Parameter reads: whether the OPEN has asked for read access alone. Otherwise the MDS must
  ///   still learn of the peer's OPENs, or it would refuse a downgrade to their access.
  /// - Returns: the stateid for the client.
  mutating func opened(_ key: Key, as stateid: Stateid4, reads: Bool, by opener: Sender) -> Stateid4
  {
    defer { assertInvariants(of: key) }
    guard clients[key.clientid] != nil else { return stateid }
    // With another stateid, the MDS has closed or lost the earlier open.
    if let known = opens[key],
      known.awaitsReclaim || known.upstream ?? stateid.other != stateid.other
    {
      apply(.open(key, nil))
    }
    // A request that is under way must end before the CLOSE, or it would open the file again.
    if opens[key] == nil || reads && unsettled[key]?.wasSent != true {
      apply(.unsettled(key, nil))
      apply(.pin(key, nil))
    }
    var open = opens[key] ?? MountOpen(key: key, stateid: stateid, opener: opener)
    open.upstream = stateid.other
    defer { show(nil, of: key.handle, to: key.clientid) }
    return advance(open, to: stateid)
  }

  /// Records the MDS's new seqid for an open, and returns the client's stateid for it.
  mutating func advance(_ open: MountOpen, to stateid: Stateid4) -> Stateid4 {
    var open = open
    let seqid = stateid.seqid &+ open.localCount
    open.stateid.seqid = max(open.stateid.seqid, seqid)
    save(open)
    return Stateid4(seqid: seqid, other: open.stateid.other)
  }

  /// Returns the MDS's stateid for one that a client has sent.
  /// - Throws: a wait if the MDS has to learn of the open first, or the status of the call.
  mutating func translate(
    _ stateid: Stateid4, for opnum: NfsOpnum4 = .OP_READ, _ context: Call.Context
  )
    throws(Detour) -> Stateid4
  {
    guard var open = open(stateid.other, of: context.clientid) else { return stateid }
    assertInvariants(of: open.key)
    if unsettled[open.key] != nil || open.upstream == nil, !context.asked.contains(open.key) {
      throw .park(.reopening(open.key))
    }
    // This status makes the client copy the file itself, and so read it from the pin.
    if opnum == .OP_COPY || opnum == .OP_CLONE, pin(open.key) != nil { throw .fail(.NFS4ERR_XDEV) }
    guard let upstream = open.upstream else {
      throw .fail(open.verdict == .gone ? .NFS4ERR_STALE : .NFS4ERR_ACCESS)
    }
    if opnum == .OP_LOCK || opnum == .OP_CLOSE, !exchange(&open.isUsedAtMDS, with: true) {
      save(open)
    }
    guard stateid.seqid != 0 else { return Stateid4(seqid: 0, other: upstream) }
    guard stateid.seqid >= open.localCount else { throw .fail(.NFS4ERR_OLD_STATEID) }
    let seqid = stateid.seqid - open.localCount
    return Stateid4(seqid: seqid == 0 ? PROXY_REOPEN.seqid : seqid, other: upstream)
  }
}

extension StateidOther {
  /// Whether a peer has issued it. Those of the MDS have a small number in their first byte.
  var isOfPeer: Bool { high >> 56 == 0xff }

  static func randomOfPeer() -> Self { Self(high: 0xff << 56, low: .random(in: 1...(.max))) }
}
