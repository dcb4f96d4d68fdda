import AdminAPI
import ArgumentParser
import Commands
import Telemetry

/// `p2pnfs failover`
struct FailoverCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "failover",
    abstract: "Make the leading metadata server hand over to a standby.",
    discussion: """
      Run it on the leader or on a standby. It returns when the new leader is serving, and fails \
      if no standby can take over. The former leader becomes a standby. Clients keep their mounts \
      and reclaim their opens and locks. See docs/deploy/failover.md.
      """)

  @OptionGroup var node: NodeOption

  @Option(help: ArgumentHelp("The maximum time to wait.", valueName: "SECONDS"))
  var timeout = 60

  @Flag(help: "Print the former leader, the new leader and its epoch as JSON.")
  var json = false

  func validate() throws {
    guard timeout > 0 else { throw ValidationError("--timeout must be greater than 0.") }
  }

  func run() async throws {
    let deadline = ContinuousClock.now + .seconds(timeout)
    let client = node.client
    let reply = try await node.body { () throws(AdminClient.Failure) in
      try await client.perform(.failover)
    }
    let previous = try node.decoded(reply) { try JSONText.decoded(Handover.self, from: $0) }
    var lastReply = ContinuousClock.now
    while ContinuousClock.now < deadline {
      try await Task.sleep(for: .milliseconds(100))
      // The admin API of the previous leader is closed while its process is replaced.
      guard let state = try? await client.status().failover else {
        guard ContinuousClock.now - lastReply > .seconds(15) else { continue }
        printError(
          "p2pnfs: the handover was requested, but \(node.node) no longer replies; see its log, "
            + "and run p2pnfs status on another MDS")
        throw Exit.unreachable
      }
      lastReply = .now
      guard state.epoch > previous.epoch, state.isServing, let leader = state.leader else {
        continue
      }
      guard state.leaderId != previous.leaderId else {
        printError("p2pnfs: no standby took over, so \(leader) leads again; see the standby's log")
        throw Exit.failed
      }
      let result: JSONValue = [
        "former_leader": .string(previous.leader), "leader": .string(leader),
        "epoch": JSONValue(state.epoch),
      ]
      let text = "\(leader) has taken over from \(previous.leader) (epoch \(state.epoch))"
      return print(
        json ? String(decoding: try JSONText.encoded(result, isPretty: true), as: UTF8.self) : text)
    }
    printError("p2pnfs: no new leader serves after \(timeout) s; run p2pnfs status on each MDS")
    throw Exit.failed
  }

  /// The response to the request: the leader that was asked to hand over.
  private struct Handover: Decodable {
    var leader: String
    var leaderId: String
    var epoch: UInt64
  }
}
