import Lab
import Testing

extension Laboratory {
  @Suite(.timeLimit(.minutes(2))) struct WiretapTests {
    /// Sends 20 messages of `size` bytes to an echo server on each of 4 connections, one message
    /// after the other, and returns what crossed the link.
    private func echo(_ size: Int, over conditions: Wiretap.Conditions) async throws
      -> Wiretap.Totals
    {
      try await Network.temporary { network in
        let far = try await network.node("far")
        let link = try await Wiretap(on: far)
        let near = try await network.node("near")
        link.conditions = conditions
        let server = """
          import socket
          listener = socket.create_server(('', 7))
          print('ready role=echo', flush=True)
          ends = [listener.accept()[0] for _ in range(4)]
          for _ in range(20):
            for end, data in [(end, end.recv(\(size), socket.MSG_WAITALL)) for end in ends]:
              end.sendall(data)
          ends[0].recv(1)
          """
        let client = """
          import socket
          ends = [socket.create_connection(('\(far.address)', 7)) for _ in range(4)]
          for _ in range(20):
            for end in ends: end.sendall(bytes(\(size)))
            for end in ends: assert len(end.recv(\(size), socket.MSG_WAITALL)) == \(size)
          """
        let daemon = try await Daemon.start("echo", on: far, command: ["python3", "-c", server])
        try await near.run(["python3", "-c", client], within: .seconds(100))
        await daemon.kill()
        return link.totals
      }
    }

    @Test("the clock counts round trips in a row, and not the requests that overlap")
    func clock() async throws {
      let totals = try await echo(100, over: .init(roundTripMilliseconds: 2))
      #expect(totals.roundTrips == 20)
    }

    @Test("TCP gets its data through a line that is slow and loses packets, and they are counted")
    func loss() async throws {
      let totals = try await echo(10_000, over: .init(megabitsPerSecond: 100, lossPercent: 1))
      #expect((1_600_000..<2_400_000).contains(totals.bytes))
    }
  }
}
