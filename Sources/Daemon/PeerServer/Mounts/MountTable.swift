import NFSState
import NFSv4
import NIOCore
import ONCRPC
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
/// or the MDS answers. The first of them to answer issues that stateid. If the MDS opens the file
/// later, the peer translates.
struct MountOpen: Sendable {
  struct Key: Hashable, Sendable {
    var clientid: Clientid4
    var owner: [UInt8]
    var handle: NfsFh4
  }

  /// The same open at the MDS.
  struct Upstream: Sendable, Equatable {
    var other: StateidOther
    /// The client's seqid minus the MDS's.
    var seqidOffset: UInt32
  }

  /// The version of the file that the peer has opened without asking the MDS.
  struct Assumption: Sendable {
    let file: ListedFile
    let contents: FileContents
    /// The time of day of the OPEN.
    let openedAt: Nfstime4
    /// The whole file, unless the MDS holds it.
    var pinned: ByteBuffer?
  }

  var key: Key
  /// The stateid as the client knows it.
  var stateid: Stateid4
  var opener: RPCPrincipal
  var upstream: Upstream?
  /// Whether the peer has granted read access that the MDS does not know of.
  var isLocal: Bool
  /// Whether the open belongs to the client's previous client ID and may be reclaimed.
  var awaitsReclaim = false

  // The other fields do not outlive the process.

  /// Nil once the MDS has confirmed that the client's data belongs to the current version.
  var assumption: Assumption?
  /// Whether the file had been overwritten before it was opened. The client has part of the old
  /// version, so it must not get the rest from the new one.
  var isMixed = false
  var announcedAt: Instant?
}

/// The clients of a peer's mounts and their opens. It does no I/O: ``MountStore`` saves `changes`.
struct MountTable: Sendable {
  /// A change that has to outlive the process.
  enum Change: Sendable {
    case client(MountClient)
    case clientEnded(Clientid4)
    case open(MountOpen)
    case openEnded(StateidOther)
  }

  /// The maximum number of opens. Further ones are relayed and not recorded.
  static let openLimit = 65_536
  /// The maximum total size of pinned files, in bytes. Further opens of small files are relayed.
  static let pinLimitBytes = 64 << 20

  private(set) var clients: [Clientid4: MountClient] = [:]
  private(set) var opens: [StateidOther: MountOpen] = [:]
  private var stateids: [MountOpen.Key: StateidOther] = [:]
  /// The open files that no longer exist at the MDS, with their contents.
  private(set) var removed: [NfsFh4: (file: ListedFile, data: ByteBuffer)] = [:]
  private var pinnedBytes = 0
  private var lastStateid = StateidOther.randomOfPeer()
  /// The changes that have not been saved yet.
  var changes: [Change] = []

  /// The changes that recreate the table.
  var snapshot: [Change] { clients.values.map(Change.client) + opens.values.map(Change.open) }

  mutating func apply(_ change: Change) {
    changes.append(change)
    switch change {
    case .client(let client): clients[client.clientid] = client
    case .clientEnded(let clientid):
      clients[clientid] = nil
      removeOpens { $0.key.clientid == clientid }
    case .open(let open):
      let previous = opens.updateValue(open, forKey: open.stateid.other)
      if previous == nil { stateids[open.key] = open.stateid.other }
      pinnedBytes += open.pinnedBytes - (previous?.pinnedBytes ?? 0)
    case .openEnded(let other):
      guard let open = opens.removeValue(forKey: other) else { return }
      stateids[open.key] = nil
      pinnedBytes -= open.pinnedBytes
      let handle = open.key.handle
      if removed[handle] != nil, !opens.values.contains(where: { $0.key.handle == handle }) {
        removed[handle] = nil
      }
    }
  }

  private mutating func removeOpens(where isEnded: (MountOpen) -> Bool) {
    for open in opens.values.filter(isEnded) { apply(.openEnded(open.stateid.other)) }
  }

  // MARK: Clients

  /// Records a session that the MDS has created.
  /// - Parameter client: the record to use if the client ID is new.
  /// - Returns: the sessions of the client IDs that the new one replaces.
  mutating func add(_ session: MountClient.Session, of client: MountClient) -> [Sessionid4] {
    var current = clients[client.clientid] ?? client
    if !current.sessions.contains(session) { current.sessions.append(session) }
    apply(.client(current))
    let replaced = clients.values.filter {
      $0.owner.ownerid == current.owner.ownerid && $0.clientid != current.clientid
    }
    for previous in replaced {
      // The same verifier means that the MDS has lost the client's state, and not the client.
      let kept = opens.values.filter { $0.key.clientid == previous.clientid && $0.upstream == nil }
      let gone = removed
      apply(.clientEnded(previous.clientid))
      for var open in kept where previous.owner == current.owner {
        (open.key.clientid, open.awaitsReclaim) = (current.clientid, true)
        apply(.open(open))
        removed[open.key.handle] = gone[open.key.handle]
      }
    }
    return replaced.flatMap(\.sessions).map(\.id)
  }

  mutating func endSession(_ id: Sessionid4, of clientid: Clientid4) {
    guard var client = clients[clientid] else { return }
    client.sessions.removeAll { $0.id == id }
    apply(.client(client))
  }

  /// Forgets the opens that a client has not reclaimed.
  mutating func endReclaim(of clientid: Clientid4) {
    removeOpens { $0.key.clientid == clientid && $0.awaitsReclaim }
  }

  // MARK: Opens that the peer answers

  /// Returns an open of a client; nil if the stateid is of another kind or not valid.
  func open(_ other: StateidOther, of clientid: Clientid4) -> MountOpen? {
    opens[other].flatMap { $0.key.clientid == clientid && !$0.awaitsReclaim ? $0 : nil }
  }

  /// Opens a file for reading.
  /// - Returns: nil if the MDS must do it, because it has this open too or a limit is reached.
  mutating func open(
    _ key: MountOpen.Key, by opener: RPCPrincipal, assuming assumption: MountOpen.Assumption
  ) -> Stateid4? {
    var known = stateids[key].flatMap { opens[$0] }
    if let unclaimed = known, unclaimed.awaitsReclaim {
      apply(.openEnded(unclaimed.stateid.other))
      known = nil
    }
    guard known?.upstream == nil, known != nil || opens.count < Self.openLimit,
      pinnedBytes + (assumption.pinned?.readableBytes ?? 0) <= Self.pinLimitBytes
    else { return nil }
    var open = known ?? MountOpen(key: key, stateid: newStateid(), opener: opener, isLocal: true)
    open.stateid.seqid = open.stateid.seqid % .max + 1
    open.assumption = assumption
    apply(.open(open))
    return open.stateid
  }

  /// Restores an open that the client had at this peer under its previous client ID.
  mutating func reclaim(_ key: MountOpen.Key) -> Stateid4? {
    guard var open = stateids[key].flatMap({ opens[$0] }), open.upstream == nil else { return nil }
    if open.awaitsReclaim {
      let gone = removed[key.handle]
      apply(.openEnded(open.stateid.other))
      (open.stateid, open.awaitsReclaim, removed[key.handle]) = (newStateid(), false, gone)
    }
    open.stateid.seqid += 1
    apply(.open(open))
    return open.stateid
  }

  private mutating func newStateid() -> Stateid4 {
    lastStateid.high += 1
    return Stateid4(seqid: 0, other: lastStateid)
  }

  /// Records that the MDS no longer has a file.
  /// - Returns: whether the file is open and the peer has its contents.
  mutating func markRemoved(_ handle: NfsFh4) -> Bool {
    if removed[handle] != nil { return true }
    guard
      let assumption = opens.values.first(where: {
        $0.key.handle == handle && $0.assumption?.pinned != nil
      })?.assumption, let file = assumption.file.unlinked(), let data = assumption.pinned
    else { return false }
    removed[file.handle] = (file, data)
    return true
  }

  // MARK: Opens at the MDS

  /// Records the MDS's reply to a client's OPEN.
  /// - Parameter reads: whether the OPEN has asked for read access.
  /// - Returns: the stateid for the client.
  mutating func opened(
    _ key: MountOpen.Key, as stateid: Stateid4, reads: Bool, by opener: RPCPrincipal
  ) -> Stateid4 {
    var known = stateids[key].flatMap { opens[$0] }
    // With another stateid, the MDS has closed or lost the earlier open.
    if let ended = known,
      ended.awaitsReclaim || ended.upstream?.other ?? stateid.other != stateid.other
    {
      apply(.openEnded(ended.stateid.other))
      known = nil
    }
    guard known != nil || opens.count < Self.openLimit else { return stateid }
    var open = known ?? MountOpen(key: key, stateid: stateid, opener: opener, isLocal: false)
    if open.upstream == nil {
      let offset = known.map { $0.stateid.seqid &+ 1 &- stateid.seqid } ?? 0
      open.upstream = MountOpen.Upstream(other: stateid.other, seqidOffset: offset)
    }
    // The client revalidates its cache with this reply, so the peer stops tracking its version.
    (open.isLocal, open.assumption, open.isMixed) = (open.isLocal && !reads, nil, false)
    return advance(open, to: stateid)
  }

  /// Records the MDS's new seqid for an open, and returns the client's stateid for it.
  mutating func advance(_ open: MountOpen, to stateid: Stateid4) -> Stateid4 {
    var open = open
    let seqid = stateid.seqid &+ (open.upstream?.seqidOffset ?? 0)
    open.stateid.seqid = max(open.stateid.seqid, seqid)
    apply(.open(open))
    return Stateid4(seqid: seqid, other: open.stateid.other)
  }

  /// Records the MDS's reply to PROXY_REOPEN, which the client does not see.
  /// - Returns: false if the client has closed the file meanwhile.
  mutating func reopened(_ key: MountOpen.Key, as stateid: Stateid4, isMixed: Bool) -> Bool {
    guard var open = stateids[key].flatMap({ opens[$0] }) else { return false }
    let offset = open.stateid.seqid &- stateid.seqid
    // The reply to a later OPEN may have overtaken this one.
    if open.upstream.map({ Int32(bitPattern: offset &- $0.seqidOffset) < 0 }) ?? true {
      open.upstream = MountOpen.Upstream(other: stateid.other, seqidOffset: offset)
    }
    (open.isLocal, open.isMixed, open.assumption) = (false, isMixed && open.assumption != nil, nil)
    apply(.open(open))
    return true
  }

  /// Returns the MDS's stateid for one that a client has sent.
  /// - Throws: a wait if the MDS has to learn of the open first, or the status of the call.
  func translate(_ stateid: Stateid4, of clientid: Clientid4, for opnum: NfsOpnum4) throws(Detour)
    -> Stateid4
  {
    guard let open = open(stateid.other, of: clientid) else { return stateid }
    // A lock would give the client another stateid to read with.
    guard !open.isMixed || ![.OP_READ, .OP_READ_PLUS, .OP_LOCK].contains(opnum) else {
      throw .fail(.NFS4ERR_STALE)
    }
    guard let upstream = open.upstream, !open.isLocal else {
      throw removed[open.key.handle] == nil
        ? .park(.reopening(stateid.other)) : .fail(.NFS4ERR_STALE)
    }
    guard stateid.seqid != 0 else { return Stateid4(seqid: 0, other: upstream.other) }
    let seqid = stateid.seqid &- upstream.seqidOffset
    guard Int32(bitPattern: seqid) > 0 || upstream.seqidOffset == 0 else {
      throw .fail(.NFS4ERR_OLD_STATEID)
    }
    return Stateid4(seqid: seqid, other: upstream.other)
  }

  // MARK: Naming open files to the MDS

  /// The number of opens that the MDS has never been told of.
  var unannouncedCount: Int { opens.values.count { $0.upstream == nil && $0.announcedAt == nil } }

  /// Returns the files for the next PROXY_SYNC, starting with those that were never announced.
  func due(announcedBefore limit: Instant) -> [NfsFh4] {
    var files = Set<NfsFh4>()
    for isNew in [true, false] {
      for open in opens.values where open.upstream == nil && files.count < PROXY_SYNC.openLimit {
        if open.announcedAt.map({ !isNew && $0 < limit }) ?? true { files.insert(open.key.handle) }
      }
    }
    return Array(files)
  }

  /// - Parameter handles: nil for all files, with a `time` of nil when the MDS may have restarted.
  mutating func markAnnounced(_ handles: Set<NfsFh4>?, at time: Instant?) {
    guard handles?.isEmpty != true else { return }
    for index in opens.values.indices
    where handles?.contains(opens.values[index].key.handle) ?? true {
      opens.values[index].announcedAt = time
    }
  }
}

extension StateidOther {
  /// Whether a peer has issued it. Those of the MDS have a small number in their first byte.
  var isOfPeer: Bool { high >> 56 == 0xff }

  static func randomOfPeer() -> Self { Self(high: 0xff << 56, low: .random(in: 1...(.max))) }
}

extension MountOpen {
  fileprivate var pinnedBytes: Int { assumption?.pinned?.readableBytes ?? 0 }
}
