import NFSClient
import NFSv4
import NIOCore
import RPC

extension NFSv4Session {
  /// Destroys a session of any client ID, on a new connection. It blocks.
  /// - Parameter place: has the address and the port to connect to.
  /// - Returns: false if the filer does not have the session there.
  func destroy(_ entry: NFSv4Fence.Entry, at place: NFSv4Fence.Entry) throws -> Bool {
    let connection = try open(to: place.address, port: place.port)
    defer { connection.close() }
    // RFC 8881 §18.37.3 requires a bound connection, although Linux does not check that. If this
    // fails, the next reply shows what is wrong.
    let binding = BIND_CONN_TO_SESSION4args(
      sessid: entry.id, dir: .CDFC4_FORE, useConnInRdmaMode: false)
    _ = try? send(
      BIND_CONN_TO_SESSION.self, binding, on: connection, minorversion: entry.minorversion
    ).wait()
    return try destroy(entry.id, on: connection, minorversion: entry.minorversion)
  }

  /// - Returns: false if the session had ended already.
  func destroy(_ id: Sessionid4, on connection: RPCConnection, minorversion: UInt32? = nil) throws
    -> Bool
  {
    do {
      _ = try send(
        DESTROY_SESSION.self, .init(sessionid: id), on: connection, minorversion: minorversion
      ).wait()
      return true
    } catch ClientError.status(let status, _) where status.isEndedSession {
      return false
    }
  }
}

extension Nfsstat4 {
  /// Whether the filer runs no new call in the session.
  var isEndedSession: Bool { self == .NFS4ERR_BADSESSION || self == .NFS4ERR_DEADSESSION }

  /// Whether DESTROY_SESSION must be repeated. Linux replies NFS4ERR_DELAY until the session's last
  /// call has ended (mark_session_dead_locked), so its success means that none is running.
  var isBusySession: Bool { self == .NFS4ERR_DELAY || self == .NFS4ERR_BACK_CHAN_BUSY }
}
