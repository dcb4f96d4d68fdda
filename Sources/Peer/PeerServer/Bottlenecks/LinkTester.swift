import AdminAPI
import ClusterRPC
import ClusterWire
import NIOCore
import RPC
import Support

/// Sends padding to a member when the MDS asks for it, and lets the `UploadMeter` measure that.
struct LinkTester: Sendable {
  private static let pieceBytes = 256 << 10
  /// Together the pieces exceed the amount that clears a suspect.
  private static let pieceCount = 8
  /// A slow link is not loaded for longer than this and one piece.
  private static let timeLimit = Duration.seconds(1)

  let links: BlockLinks
  let meter: UploadMeter

  func test(to member: MemberID) {
    links.withBlockConnection(to: member) { connection in
      let deadline = MonotonicClock.now() + Self.timeLimit
      send(Self.pieceCount, to: member, on: connection, until: deadline)
    }
  }

  /// Sends one piece at a time, so that the connection's other calls wait for one at most.
  private func send(
    _ count: Int, to member: MemberID, on connection: RPCConnection, until deadline: Instant
  ) {
    guard count > 0, MonotonicClock.now() < deadline else { return }
    meter.willSend(Self.pieceBytes, to: member, on: connection.channel, isTest: true)
    connection.call(
      program: BlockProtocol.program, version: BlockProtocol.baseVersion,
      procedure: BlockProtocol.Procedure.NULL.rawValue,
      arguments: ByteBuffer(repeating: 0, count: Self.pieceBytes), timeout: BlockLinks.timeoutLimit
    ).whenSuccess { _ in send(count - 1, to: member, on: connection, until: deadline) }
  }
}
