import Foundation
import Testing

@testable import Lab

extension Laboratory {
  @Suite("Daemon", .timeLimit(.minutes(2)))
  struct DaemonTests {
    /// A server in busybox: httpd on port 80 of the node, and a ready line.
    private let script = """
      mkdir -p $0/v1; echo '{"role":"peer"}' > $0/v1/status
      busybox httpd -f -p 80 -h $0 &
      until busybox wget -q -O /dev/null http://127.0.0.1/v1/status; do busybox usleep 10000; done
      trap 'kill $!; exit 3' INT TERM
      echo noise
      echo "ready role=peer nfs=$1:2049 admin=127.0.0.1:80"
      while :; do wait; done
      """

    private func start(on node: Node) async throws -> Daemon {
      try await Daemon.start(
        "server", on: node,
        command: ["sh", "-c", script, node.network.directory + "/www", node.address])
    }

    @Test("start waits for the ready line and parses its addresses")
    func ready() async throws {
      let network = try await Network.create()
      let node = try await network.node("one")
      let daemon = try await start(on: node)
      #expect(daemon.ready.role == "peer")
      #expect(daemon.ready.nfs?.description == "\(node.address):2049")
      #expect(daemon.logTail.contains("noise"))
      #expect(try await daemon.terminate() == .code(3))
      await network.close()
    }

    @Test("the admin API is queried from the daemon's own node")
    func admin() async throws {
      struct Status: Decodable { var role: String }
      let network = try await Network.create()
      let daemon = try await start(on: network.node("one"))
      #expect(try await daemon.status(as: Status.self).role == "peer")
      await #expect(throws: LabError.self) { _ = try await daemon.get("/nothing") }
      await network.close()
    }

    @Test("a daemon that exits before it is ready causes an error with its log")
    func failure() async throws {
      let network = try await Network.create()
      let node = try await network.node("one")
      let error = await #expect(throws: LabError.self) {
        _ = try await Daemon.start(
          "server", on: node, command: ["sh", "-c", "echo port in use >&2; exit 78"])
      }
      #expect(error?.message.contains("exit status 78") == true)
      #expect(error?.logTail.contains("port in use") == true)
      await network.close()
    }

    @Test("a paused daemon accepts connections but responds only after it resumes")
    func stop() async throws {
      let network = try await Network.create()
      let daemon = try await start(on: network.node("one"))
      daemon.stop()
      let answer = Task { try await daemon.get("/v1/status") }
      let early = Eventual<Bool>()
      Task {
        _ = await answer.result
        early.resolve(true)
      }
      #expect(await early.value(within: .milliseconds(200)) == nil)
      daemon.resume()
      #expect(try await answer.value.isEmpty == false)
      await daemon.kill()
      #expect(!daemon.isRunning)
      await network.close()
    }

    @Test("closing a network kills its processes and removes its namespaces and directory")
    func close() async throws {
      let network = try await Network.create()
      let node = try await network.node("one")
      let daemon = try await start(on: node)
      let folder = network.directory
      await network.close()
      #expect(await daemon.exit(within: .seconds(10)) == .signal(9))
      #expect(!FileManager.default.fileExists(atPath: folder))
      #expect(!FileManager.default.fileExists(atPath: "/run/netns/" + (node.namespace ?? "")))
    }
  }
}
