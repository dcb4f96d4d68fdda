import Testing

@testable import Lab

extension Laboratory {
  @Suite("Network", .timeLimit(.minutes(2)))
  struct NetworkTests {
    @Test("nodes reach each other, except while a link is cut")
    func cut() async throws {
      let network = try await Network.create()
      let one = try await network.node("one")
      let two = try await network.node("two")
      for node in [one, two] { try await node.waitForLink() }
      try await one.run(["busybox", "ping", "-c", "1", "-w", "5", two.address])
      try await two.cut()
      await #expect(throws: LabError.self) {
        try await one.run(["busybox", "ping", "-c", "1", "-W", "1", two.address])
      }
      try await two.restore()
      try await one.run(["busybox", "ping", "-c", "1", "-w", "5", two.address])
      await network.close()
    }
  }
}
