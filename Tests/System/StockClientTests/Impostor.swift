import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RawNFS

/// An NFSv4.1 test client that sends requests that a stock client never would. It blocks and is not
/// thread-safe.
struct Impostor {
  /// The result of a READ.
  enum Outcome: Equatable {
    case data([UInt8])
    case refused(Nfsstat4)
  }

  private let connection: RawConnection
  private var session: RawSession

  /// Creates a session over a connected socket with root's credential, as the kernel does.
  /// - Parameter sequence: the sequence number for CREATE_SESSION if the server already knows the
  ///   client.
  init(
    over connection: RawConnection, owner: ClientOwner4, flags: Exchgid4Flags,
    minorversion: UInt32 = 2,
    sequence: UInt32? = nil
  ) throws {
    self.connection = connection
    let kernel = AuthsysParms(machinename: Array("client".utf8), uid: 0, gid: 0)
    var parameters = SessionParameters(owner: owner, minorversion: minorversion)
    (parameters.exchangeFlags, parameters.sessionFlags) = (flags, [])
    session = try RawSession(parameters, sequence: sequence) {
      try connection.results(of: connection.compoundCall($0, as: kernel.credential))
    }
  }

  /// Reads the first bytes of a file with SEQUENCE, PUTFH and READ.
  /// - Throws: if the connection or the session fails. An error status for the file is returned
  ///   instead.
  mutating func read(
    _ handle: NfsFh4, stateid: Stateid4, as principal: AuthsysParms, count: UInt32 = 4096
  ) throws -> Outcome {
    let compound = session.request {
      $0.append(PUTFH.self, PUTFH4args(object: handle))
      $0.append(READ.self, READ4args(stateid: stateid, offset: 0, count: count))
    }
    var results = try CompoundResults(try send(compound, as: principal))
    _ = try results.next(SEQUENCE.self)
    do throws(CompoundError) {
      _ = try results.next(PUTFH.self)
      let resok = try results.next(READ.self)
      return .data(resok.data.flatMap { Array($0.readableBytesView) })
    } catch {
      guard case .status(let status, operation: _) = error else { throw error }
      return .refused(status)
    }
  }

  /// Sends DESTROY_SESSION. A stock client that unmounts waits for every session of its identity to
  /// end.
  func end() throws {
    _ = try RawSession.alone(
      DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: session.id),
      minorversion: session.parameters.minorversion
    ) { try send($0, as: AuthsysParms(uid: 0, gid: 0)) }
  }

  private func send(_ compound: ByteBuffer, as principal: AuthsysParms) throws -> ByteBuffer {
    try connection.results(of: connection.compoundCall(compound, as: principal.credential))
  }
}
