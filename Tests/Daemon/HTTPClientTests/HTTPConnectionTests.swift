import Glibc
import HTTPClient
import NIOCore
import Testing

@Suite struct HTTPConnectionTests {
  private static let chunked =
    "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n"

  /// Sends a request to a server that replies with `text` and closes, or with nothing if it is nil.
  private func get(_ text: String?, bodyLimit: Int = 5) async throws -> HTTPConnection.Response {
    var ends: [CInt] = [-1, -1]
    try #require(socketpair(AF_UNIX, CInt(SOCK_STREAM.rawValue), 0, &ends) == 0)
    defer { close(ends[1]) }
    let deadline = NIODeadline.now() + .seconds(text == nil ? 0 : 60)
    let connection = try await HTTPConnection.open(
      host: "a", port: 1, over: .connected(ends[0]), bodyLimit: bodyLimit, deadline: deadline
    ).get()
    defer { connection.close() }
    let response = connection.send(.GET, "/", deadline: deadline)
    if let text {
      var byte: UInt8 = 0
      try #require(read(ends[1], &byte, 1) == 1)
      try #require(write(ends[1], text, text.utf8.count) == text.utf8.count)
      shutdown(ends[1], CInt(SHUT_WR))
    }
    return try await response.get()
  }

  @Test("a chunked response is reassembled")
  func chunks() async throws {
    let response = try await get(Self.chunked)
    #expect(response.status == 200 && response.body == Array("abcde".utf8))
  }

  @Test("a partial response is an error")
  func partial() async {
    for length in 0..<Self.chunked.utf8.count - 4 {
      let text = String(decoding: Self.chunked.utf8.prefix(length), as: UTF8.self)
      await #expect(throws: (any Error).self) { try await get(text) }
    }
  }

  @Test("a body above the limit is an error")
  func limit() async {
    await #expect(throws: HTTPConnection.Failure.tooLarge) {
      try await get(Self.chunked, bodyLimit: 4)
    }
  }

  @Test("a request without a response ends at its deadline")
  func deadline() async {
    await #expect(throws: HTTPConnection.Failure.timedOut) { try await get(nil) }
  }
}
