import Foundation
import Lab
import Terminal

/// The interactive prompt of `--keep`, which runs commands on the demo's machines.
struct Prompt {
  var bed: TestBed
  var progress: ProgressLine

  /// The command prefix that another terminal needs to reach the demo's network namespaces. Without
  /// root, they are inside this program's user namespace, which maps a single user.
  private static var entrance: String {
    let users = (try? String(contentsOfFile: "/proc/self/uid_map", encoding: .utf8)) ?? ""
    guard users.split(whereSeparator: \.isWhitespace).last == "1" else { return "" }
    return "nsenter -t $(pgrep -n -x p2pnfs-demo) -U --preserve-credentials -m "
  }

  private var usage: String {
    let client = "  client1 COMMAND   run a command in a Linux client (the export is at /mnt/nfs)\n"
    return (bed.guests.isEmpty ? "" : client) + """
        mds | peer1       print the daemon's GET /v1/status
        quit              stop and clean up (same as Ctrl-C)
      """
  }

  func run() async throws {
    for client in bed.clients { try await client.mount() }
    progress.note("\nThe cluster keeps running. From another terminal of the same user:")
    for daemon in [try bed.cluster.mds.daemon, try bed.cluster.peers[0].daemon] {
      let command =
        daemon.node.namespace.map { "\(Self.entrance)ip netns exec \($0) COMMAND" }
        ?? "p2pnfs status --admin \(daemon.ready.admin?.description ?? "")"
      progress.note("  \(daemon.node.name): \(command)")
    }
    progress.note("Logs and configurations are in \(bed.cluster.network.directory).")
    progress.note("Commands here:\n\(usage)")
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
    var daemons = ["mds": try bed.cluster.mds.daemon]
    for (number, peer) in zip(1..., bed.cluster.peers) {
      daemons["peer\(number)"] = try peer.daemon
    }
    if let guest = bed.guests.first(where: { $0.name == name }) {
      let result = try await guest.run(command, within: .seconds(300))
      progress.note(result.output + result.error + "status \(result.status)")
    } else if let daemon = daemons[name] {
      progress.note(String(decoding: try await daemon.get("/v1/status"), as: UTF8.self))
    } else {
      progress.note(name == "help" ? usage : "Unknown command '\(name)'. Commands:\n\(usage)")
    }
  }
}
