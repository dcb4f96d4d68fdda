import Logging
import NFSClient
import NFSv4
import NIOCore
import Support
import Synchronization
import XDR

/// A pNFS client that reads from data servers through layouts as a stock Linux client does, and
/// keeps statistics.
///
/// One lock protects all state. State that a reply grants is recorded on the event loop that
/// received it, and therefore before any callback that recalls it.
public final class PnfsClient: Sendable {
  /// The client's cumulative statistics.
  public struct Counters: Codable, Hashable, Sendable {
    public var dataServerReads = 0
    public var dataServerBytes = 0
    public var metadataServerReads = 0
    public var metadataServerBytes = 0
    public var opens = 0
    public var layoutsGranted = 0
    public var layoutsRefused = 0
    public var layoutsRecalled = 0
    public var layoutsReturned = 0
    public var delegationsGranted = 0
    public var delegationsRecalled = 0
    public var dataServerSessions = 0
    /// The number of READs that data servers failed, by status.
    public var refusals: [String: Int] = [:]

    public init() {}
  }

  /// A file that is open for reading.
  public struct OpenFile: Sendable {
    public let handle: NfsFh4
    /// The size in bytes when the file was opened.
    public let size: UInt64
    let stateid: Stateid4
    /// Smaller files are read from the metadata server (`mdsthreshold`, RFC 8881 §5.12.6).
    public let layoutBytes: UInt64
    /// The number of layout recalls that the client had received when it sent the OPEN.
    let earlierRecalls: Int

    /// Whether a stock client would skip the layout for this file (`pnfs_within_mdsthreshold`).
    var isForMetadataServer: Bool { size < layoutBytes }
  }

  /// The result of a READ.
  public struct ReadReply: Sendable {
    /// The data, as a slice of the reply. A short read is possible before the end of the file.
    public let data: ByteBuffer
    public let isEOF: Bool
    /// Whether a data server, rather than the MDS, served the READ.
    public let isFromDataServer: Bool
  }

  enum LinkState: Sendable {
    case connecting
    case ready(ServerLink)
  }

  /// The prerequisite that a READ is waiting for before it can be sent.
  enum Awaited: Hashable, Sendable {
    case layout(NfsFh4)
    case device(Deviceid4)
    case server(ServerAddress)
  }

  struct State: Sendable {
    var layouts = LayoutTable()
    var devices = DeviceTable()
    var servers: [ServerAddress: LinkState] = [:]
    /// Read delegations by file.
    var delegations: [NfsFh4: Stateid4] = [:]
    var directories = BoundedCache<[Component4], NfsFh4>(capacity: PnfsClient.directoryLimit)
    var waiting: [Awaited: [PendingRead]] = [:]
    var counters = Counters()
    /// The MDS's lease time, which also applies to data servers (RFC 8881 §13.1.1).
    var leaseSeconds: UInt32 = 30
    var isClosed = false
  }

  /// The maximum number of cached directory handles. The least recently used one is evicted.
  static let directoryLimit = 16_384

  let state = Mutex(State())
  let mds: ServerLink
  let identity: ClientIdentity
  let group: any EventLoopGroup
  let logger: Logger

  private init(
    mds: ServerLink, identity: ClientIdentity, group: any EventLoopGroup, logger: Logger
  ) {
    self.mds = mds
    self.identity = identity
    self.group = group
    self.logger = logger
  }

  /// Creates a session with the MDS and queries its lease time.
  /// - Parameter socketExecutor: where all sockets are created; nil means on any thread.
  /// - Throws: the error of connecting, or `ClientError` if the server refuses the session.
  public static func mount(
    _ server: ServerAddress, as identity: ClientIdentity, group: any EventLoopGroup,
    socketExecutor: (any TaskExecutor)? = nil, logger: Logger
  ) async throws -> PnfsClient {
    var configuration = ServerLink.Configuration(
      server: server, identity: identity, role: .metadata)
    configuration.socketExecutor = socketExecutor
    let mds = ServerLink(configuration, group: group, logger: logger)
    let client = PnfsClient(mds: mds, identity: identity, group: group, logger: logger)
    try await mds.start(handler: client)
    let lease = try await mds.session.call { builder in
      builder.append(PUTROOTFH.self, Void4())
      builder.append(
        GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.LEASE_TIME])))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTROOTFH.self)
      return try results.attributes().leaseTime
    }
    if let lease {
      mds.setLease(seconds: lease)
      client.state.withLock { $0.leaseSeconds = lease }
    }
    return client
  }

  /// A snapshot of the statistics.
  public var counters: Counters {
    state.withLock { state in
      var counters = state.counters
      counters.layoutsGranted = state.layouts.grantedCount
      counters.layoutsRecalled = state.layouts.recalledCount
      return counters
    }
  }

  /// Returns layouts and delegations, and destroys all sessions. Open files are not closed, because
  /// the server drops them with the client ID.
  public func unmount() async {
    let (delegations, servers, reads) = state.withLock { state in
      state.isClosed = true
      defer {
        state.delegations = [:]
        state.servers = [:]
        state.waiting = [:]
      }
      return (state.delegations, state.servers, state.waiting.values.flatMap { $0 })
    }
    for read in reads { read.completion(.failure(.closed)) }
    _ = try? await mds.session.call { builder in
      builder.append(
        LAYOUTRETURN.self,
        LAYOUTRETURN4args(
          reclaim: false, layoutType: .NFSV4_1_FILES, iomode: .LAYOUTIOMODE4_ANY,
          layoutreturn: .all))
    } read: { results throws(CompoundError) in
      _ = try results.next(LAYOUTRETURN.self)
    }
    await withTaskGroup { tasks in
      for (file, stateid) in delegations {
        tasks.addTask { try? await self.returnDelegation(stateid, of: file) }
      }
    }
    for case .ready(let link) in servers.values { await link.close() }
    await mds.close()
  }

  func returnDelegation(_ stateid: Stateid4, of file: NfsFh4) async throws {
    try await mds.session.call { builder in
      builder.append(PUTFH.self, PUTFH4args(object: file))
      builder.append(DELEGRETURN.self, DELEGRETURN4args(delegStateid: stateid))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      _ = try results.next(DELEGRETURN.self)
    }
  }
}

extension PnfsClient: CallbackHandler {
  public func layoutRecalled(_ arguments: CB_LAYOUTRECALL4args) -> Nfsstat4 {
    state.withLock { $0.layouts.recall(arguments) }
  }

  /// Handles CB_RECALL. Opens have their own stateids, so nothing needs to be claimed first.
  public func delegationRecalled(_ arguments: CB_RECALL4args) -> Nfsstat4 {
    let file = arguments.fh.detached()
    let verdict = state.withLock { state -> Nfsstat4 in
      guard let held = state.delegations[file] else { return .NFS4ERR_BADHANDLE }
      guard held.other == arguments.stateid.other else { return .NFS4ERR_BAD_STATEID }
      state.delegations[file] = nil
      state.counters.delegationsRecalled += 1
      return .NFS4_OK
    }
    if verdict == .NFS4_OK {
      let stateid = arguments.stateid
      Task { try? await self.returnDelegation(stateid, of: file) }
    }
    return verdict
  }

  /// Handles CB_RECALL_ANY by returning excess read delegations.
  public func someRecalled(_ arguments: CB_RECALL_ANY4args) {
    guard arguments.typeMask.contains(bit: Rca4TypeMask.RDATA_DLG) else { return }
    let excess = state.withLock { state in
      let count = max(0, state.delegations.count - Int(arguments.objectsToKeep))
      let excess = Array(state.delegations.prefix(count))
      for (file, _) in excess { state.delegations[file] = nil }
      return excess
    }
    guard !excess.isEmpty else { return }
    Task {
      for (file, stateid) in excess { try? await self.returnDelegation(stateid, of: file) }
    }
  }

  public func devicesChanged(_ arguments: CB_NOTIFY_DEVICEID4args) {
    let devices = arguments.changes.compactMap { Self.device($0) }
    state.withLock { state in
      for device in devices { state.devices.forget(device) }
    }
  }

  private static func device(_ change: Notify4) -> Deviceid4? {
    if change.mask.contains(bit: Int(NotifyDeviceidType4.NOTIFY_DEVICEID4_DELETE.rawValue)) {
      return (try? NotifyDeviceidDelete4(xdr: change.vals))?.deviceid
    }
    return (try? NotifyDeviceidChange4(xdr: change.vals))?.deviceid
  }
}
