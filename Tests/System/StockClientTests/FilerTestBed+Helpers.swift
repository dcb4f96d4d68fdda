import Foundation
import Lab
import Testing

/// Returns a share for each NFS version of the filer, through a peer's mount and through layouts.
func filerShares(revalidateSeconds: Int? = nil, isCoarse: Bool = false) -> [FilerTestBed.Share] {
  Filer.Version.allCases.flatMap { version in
    [true, false].map {
      FilerTestBed.Share(
        version, mountsPeers: $0, revalidateSeconds: revalidateSeconds, isCoarse: isCoarse)
    }
  }
}

extension FilerTestBed {
  /// Returns the output and the errors of a script on the first node.
  func seen(_ script: String, in share: Share) async throws -> String {
    try await run("set +e; (\(script)) 2>&1; true", on: clients[0], in: share)
  }

  /// Expects that a script on the first node reads from its peer and not from the MDS. It has
  /// several attempts, because the MDS may at first serve a file itself.
  func readFromPeer(
    _ script: String, in share: Share, at location: SourceLocation = #_sourceLocation
  ) async throws {
    var attempts: [(peer: Int, mds: Int)] = []
    for _ in 0..<8 {
      let before = try await status().readBytes
      let served = try await cluster.peers[0].daemon.served {
        try await run(script + " > /dev/null", on: clients[0], in: share)
      }
      let relayed = try await status().readBytes - before
      if served > 0, relayed == 0 { return }
      attempts.append((served, relayed))
      try await Task.sleep(for: .seconds(1))
      // Linux remembers a refused layout in the inode, which can outlast the drop of its name.
      for _ in 0..<2 { try await clients[0].dropCaches() }
    }
    Issue.record(
      "\(share): the peer did not serve: \(script); bytes: \(attempts)", sourceLocation: location)
  }

  /// Runs `before` on the first node, and returns a function that runs `after` in the same shell
  /// and returns its output and errors.
  func hold(
    _ before: String, then after: String, in share: Share, as user: Guest.User = FilerTestBed.user
  ) async throws
    -> () async throws -> String
  {
    let client = clients[0]
    let pipe = "/tmp/\(UUID())"
    let job = try client.start(
      "exec 2>&1; cd \(share.path); \(before); mkfifo \(pipe); read x < \(pipe); \(after)",
      as: user)
    try await client.wait(for: pipe)
    return {
      try await client.check("echo > \(pipe)", as: user)
      return try await job.output(within: .seconds(180)).output
    }
  }
}
