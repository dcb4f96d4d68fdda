import Foundation
import Glibc
import Lab
import Testing

@Suite(.timeLimit(.minutes(1))) struct TCPRelayTests {
  private static let byteCount = 100_000

  /// Listens on a free loopback port, and returns the socket and its address.
  private func startListening() throws -> (Int32, Daemon.Endpoint) {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var local = sockaddr_in()
    local.sin_family = sa_family_t(AF_INET)
    local.sin_addr.s_addr = inet_addr("127.0.0.1")
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let isBound = withUnsafeMutablePointer(to: &local) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(descriptor, $0, length) == 0 && getsockname(descriptor, $0, &length) == 0
      }
    }
    try #require(isBound && listen(descriptor, 4) == 0)
    let text = "127.0.0.1:\(UInt16(bigEndian: local.sin_port))"
    return (descriptor, try #require(Daemon.Endpoint(text)))
  }

  /// Sends bytes to the next connection, and returns its source address.
  private static func serve(_ listener: Int32) -> in_addr_t {
    var remote = sockaddr_in()
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let connection = withUnsafeMutablePointer(to: &remote) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { accept(listener, $0, &length) }
    }
    _ = write(connection, [UInt8](repeating: 1, count: byteCount), byteCount)
    close(connection)
    return remote.sin_addr.s_addr
  }

  @Test("relays share the limit of their link, and connect from the addresses of their nodes")
  func sharedLink() async throws {
    let (listener, server) = try startListening()
    defer { close(listener) }
    try await Network.temporary(.loopback) { network in
      let link = TCPRelay.Link(megabitsPerSecond: 8)
      let nodes = try await network.nodes("node", 2)
      let start = ContinuousClock.now
      var clients: [FileHandle] = []
      for node in nodes {
        let relay = try await TCPRelay.start(on: node, to: server, over: link)
        let client = try await node.connect(
          to: node.address, port: relay.port, fromReservedPort: false)
        clients.append(FileHandle(fileDescriptor: client, closeOnDealloc: true))
        let source = try await node.inside { Self.serve(listener) }
        #expect(source == inet_addr(node.address))
        relay.close()
      }
      for client in clients {
        let data = try await nodes[0].inside { try client.read(upToCount: Self.byteCount) }
        #expect(data?.count == Self.byteCount)
      }
      #expect(link.sentBytes == 2 * Self.byteCount)
      // The link carries 200,000 bytes in 200 ms, less its burst.
      #expect(ContinuousClock.now - start >= .milliseconds(170))
    }
  }
}
