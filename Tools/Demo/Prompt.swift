import Foundation
import Glibc
import Lab
import Terminal

/// The interactive prompt of `--keep`, which runs commands on the demo's machines.
struct Prompt {
  var cluster: Cluster
  var progress: ProgressLine

  /// The command prefix that another terminal needs to reach the demo's network namespaces. Without
  /// root, they are inside this program's user namespace, which maps a single user.
  private static var entrance: String {
    let users = (try? String(contentsOfFile: "/proc/self/uid_map", encoding: .utf8)) ?? ""
    guard users.split(whereSeparator: \.isWhitespace).last == "1" else { return "" }
    return "nsenter -t $(pgrep -n -x p2pnfs-demo) -U --preserve-credentials -m "
  }

  private static let usage = """
      client1 COMMAND   run a command in a Linux client (the export is at /mnt/nfs)
      mds | peer1       print the daemon's GET /v1/status
      quit              stop and clean up (same as Ctrl-C)
    """

  func run() async throws {
    progress.note(
      """

      Everything runs on. From another terminal of the same user:
        \(Self.entrance)ip netns exec \(cluster.mdsNode.namespace ?? "") COMMAND      on the MDS's node
        \(Self.entrance)ip netns exec \(cluster.nodes[0].namespace ?? "") COMMAND    on a node with a peer
        logs, consoles, configurations: \(cluster.network.directory)
      Here, a line at a time:
      \(Self.usage)
      """)
    for await line in Prompt.lines {
      let words = line.split(separator: " ", maxSplits: 1).map(String.init)
      guard let name = words.first else { continue }
      if name == "quit" || name == "exit" { return }
      do {
        try await execute(name, words.count > 1 ? words[1] : "")
      } catch let error as LabError {
        progress.note("\(error)")
      }
    }
    // Standard input is closed, so wait for a signal.
    while true { try await Task.sleep(for: .seconds(3600)) }
  }

  /// The lines of standard input, read on a dedicated thread.
  private static var lines: AsyncStream<String> {
    AsyncStream { continuation in
      Thread.detachNewThread {
        while let line = readLine() { continuation.yield(line) }
        continuation.finish()
      }
    }
  }

  private func execute(_ name: String, _ command: String) async throws {
    if let guest = cluster.guests.first(where: { $0.name == name }) {
      let result = try await guest.run(command, within: .seconds(300))
      progress.note(result.output + result.error + "status \(result.status)")
    } else if let daemon = ([cluster.mds] + cluster.peers).first(where: { $0.name == name }) {
      progress.note(String(decoding: try await daemon.get("/v1/status"), as: UTF8.self))
    } else {
      progress.note(
        name == "help" ? Self.usage : "Unknown command '\(name)'. Commands:\n\(Self.usage)")
    }
  }
}
