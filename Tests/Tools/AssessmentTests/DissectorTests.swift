import Testing

@testable import Assessment

/// These run tshark. ProcessTests.AssessTests has the traffic of a real client and server.
@Suite struct DissectorTests {
  private func decode(_ call: [UInt8], _ reply: [UInt8]) async throws -> Dissector.Result {
    var conversation = Conversation()
    conversation.send(call, isFromClient: true)
    conversation.send(reply, isFromClient: false)
    var batch = Dissector()
    for exchange in Connections(conversation.packets).exchanges { batch.add(exchange) }
    return try await batch.run()
  }

  @Test("a READ has its range although tshark sees only the beginning of its data")
  func read() async throws {
    let calls = try await decode(readCall(1), readReply(1)).calls
    #expect(calls.map(\.kind) == [.read] && calls.map(\.range) == [0..<4096])
  }

  @Test("a name may contain the separators of tshark's output")
  func name() async throws {
    let name = Array("a|b\tc\nde".utf8)
    let calls = try await decode(
      marked(words(1, 0, 2, 100_003, 3, 3, 0, 0, 0, 0) + words(4, 1, 8) + name),
      marked(words(1, 1, 0, 0, 0, 0) + words(0, 4, 2, 0, 0))
    ).calls
    #expect(calls.first?.entries.first?.name?.hasPrefix("a|b") == true)
  }

  @Test("names of NFSv3 keep their letters, in a lookup and in a listing")
  func letters() async throws {
    let name = words(12) + Array("données.bin".utf8)
    let attributes = words(1, 1, 0o644, 1, 0, 0, 0, 5, 0, 8, 0, 0, 0, 1, 0, 7, 1, 0, 1, 0, 1, 0)
    let lookup = try await decode(
      marked(words(1, 0, 2, 100_003, 3, 3, 0, 0, 0, 0) + words(4, 1) + name),
      marked(words(1, 1, 0, 0, 0, 0) + words(0, 4, 2, 0, 0)))
    let entry = words(1, 0, 7) + name + words(0, 1) + attributes + words(1, 4, 2)
    let start = words(1, 1, 0, 0, 0, 0, 0) + attributes + words(0, 0)
    let listing = try await decode(
      marked(words(1, 0, 2, 100_003, 3, 17, 0, 0, 0, 0) + words(4, 1, 0, 0, 0, 0, 512, 4096)),
      marked(start + entry + words(0, 1)))
    let names = (lookup.calls + listing.calls).flatMap(\.entries).map(\.name)
    #expect(names == ["données.bin", "données.bin"])
  }

  @Test("an OPEN has the delegation that its reply grants", arguments: [true, false])
  func delegation(isGranted: Bool) async throws {
    let stateid = words(1, 2, 3, 4)
    let open = words(22, 4, 7) + words(18, 0, 1, 0, 0, 9, 4, 5, 0, 4)
    let delegation = isGranted ? words(1) + stateid + words(0, 0, 0, 0, 0) : words(0)
    let result = words(22, 0) + words(18, 0) + stateid + words(0, 0, 0, 0, 0, 0, 0) + delegation
    let calls = try await decode(
      marked(words(1, 0, 2, 100_003, 4, 1, 0, 0, 0, 0) + words(0, 2, 2) + open),
      marked(words(1, 1, 0, 0, 0, 0) + words(0, 0, 2) + result)
    ).calls
    #expect(calls.map(\.kind) == [.open] && calls.map(\.hasReadDelegation) == [isGranted])
  }

  @Test("a call with krb5p is counted as encrypted")
  func privacy() async throws {
    let credential = words(6, 24, 1, 0, 1, 3, 4, 9)
    let result = try await decode(
      marked(words(1, 0, 2, 100_003, 4, 1) + credential + words(0, 0) + words(8, 5, 5)),
      marked(words(1, 1, 0, 0, 0, 0) + words(8, 5, 5)))
    #expect(result.calls.isEmpty && result.encrypted.requests == 1)
  }

  @Test("a call of NFSv2 is counted as unreadable")
  func version2() async throws {
    let result = try await decode(
      marked(words(1, 0, 2, 100_003, 2, 1, 0, 0, 0, 0) + Array(repeating: 1, count: 32)),
      marked(words(1, 1, 0, 0, 0, 0) + words(2)))
    #expect(result.calls.isEmpty && result.unreadable.requests == 1)
  }
}
