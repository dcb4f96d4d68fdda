import Logging
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support

@testable import ClusterRPC
@testable import PeerServer

/// Reads from a data server as the Linux client does: one session, seqid 0, AUTH_SYS.
struct StockReader {
  typealias Reply = (status: Nfsstat4, bytes: [UInt8], eof: Bool)

  let connection: RPCConnection
  let roles: Exchgid4Flags
  let session: ClientSession

  init(port: Int, group: any EventLoopGroup, owner: String = "client") async throws {
    connection = try await RPCConnector.connect(
      host: "127.0.0.1", port: port, group: group, service: NoCalls(),
      limits: RPCConnectionLimits(), timeout: .seconds(60), logger: Logger(label: "test"))
    var parameters = SessionParameters(
      owner: ClientOwner4(verifier: 1, ownerid: Array(owner.utf8)), minorversion: 1)
    parameters.exchangeFlags.insert(.USE_PNFS_DS)
    parameters.sessionFlags = []
    // A READ fails if the peer closes the connection.
    parameters.recovery = .probe
    session = ClientSession(
      parameters,
      configuration: ClientSession.Configuration(
        credential: AuthsysParms(uid: 0, gid: 0).credential, waitingLimit: 64,
        timeout: .seconds(60)), now: MonotonicClock.now)
    let client = try await session.exchangeId(on: connection)
    roles = client.flags
    try await session.create(for: client.clientid, sequence: client.sequenceid, on: connection)
    session.attach(connection)
    _ = try await session.call(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false))
  }

  /// SEQUENCE PUTFH READ.
  func read(
    _ handle: NfsFh4, offset: UInt64, count: UInt32, uid: UInt32 = 1000, stateid: UInt32 = 1
  ) async throws -> Reply {
    try await startRead(handle, offset: offset, count: count, uid: uid, stateid: stateid).get()
  }

  /// Sends a batch of 100-byte READs.
  /// - Parameter uids: the user of each READ. The offsets are 0, 100, and so on.
  func readTogether(
    _ handle: NfsFh4, uids: [UInt32]
  ) async throws -> [Result<[UInt8], Nfsstat4>] {
    let replies = try await connection.eventLoop.flatSubmit {
      connection.cork()
      let reads = uids.enumerated().map { index, uid in
        startRead(handle, offset: UInt64(100 * index), count: 100, uid: uid, stateid: 1)
      }
      return EventLoopFuture.whenAllSucceed(reads, on: connection.eventLoop)
    }.get()
    return replies.map { $0.status == .NFS4_OK ? .success($0.bytes) : .failure($0.status) }
  }

  /// Sends one COMPOUND and returns its status.
  func status(_ build: @escaping @Sendable (inout CompoundBuilder) -> Void) async throws -> Nfsstat4
  {
    try await session.call(build) { $0.status }
  }

  private func startRead(
    _ handle: NfsFh4, offset: UInt64, count: UInt32, uid: UInt32, stateid: UInt32
  ) -> EventLoopFuture<Reply> {
    let promise = connection.eventLoop.makePromise(of: Reply.self)
    let stateid = Stateid4(seqid: 0, other: StateidOther(high: 1, low: stateid))
    session.submit(
      ClientSession.Request(credential: AuthsysParms(uid: uid, gid: uid).credential) { builder in
        builder.append(PUTFH.self, PUTFH4args(object: handle))
        builder.append(READ.self, READ4args(stateid: stateid, offset: offset, count: count))
      } completion: { result in
        let reply = result.decode { results throws(CompoundError) -> Reply in
          guard results.status == .NFS4_OK else { return (results.status, [], false) }
          _ = try results.next(PUTFH.self)
          let read = try results.next(READ.self)
          return (.NFS4_OK, read.data.flatMap { Array($0.readableBytesView) }, read.eof)
        }
        promise.completeWith(reply.mapError { $0 })
      })
    return promise.futureResult
  }
}
