import Foundation
import Lab
import Testing

extension StockClients {
  /// A node's delegation on a filer's file rests on one that the filer has given to the MDS.
  @Suite struct FilerDelegationTests {
    private let share = FilerTestBed.Share(.v4, mountsPeers: true)

    private func sentCount(_ operation: String, _ bed: FilerTestBed) async throws -> Int {
      try await bed.clients[0].sentCount(operation, at: share.path)
    }

    /// Reads a file on the node until it opens that without a call.
    private func delegate(_ name: String, _ bed: FilerTestBed) async throws {
      try await eventually("\(name) is delegated", within: .seconds(150)) {
        let before = try await sentCount("OPEN", bed)
        #expect(try await bed.seen("cat \(name)", in: share) == "old\n")
        return try await sentCount("OPEN", bed) == before
      }
    }

    @Test("changes by the filer's other clients are seen at once, and read locks exclude them")
    func otherClients() async throws {
      try await Network.temporary { network in
        let bed = try await FilerTestBed(on: network, shares: [share])
        let events = ["none", "peer", "filer", "kill", "stop"]
        let names = ["written", "mode", "gone", "replaced", "revoked"] + events
        try await bed.populate(
          files: "for d in \(names.joined(separator: " ")); do mkdir $d; echo old > $d/file; done")
        try await bed.start()
        let changes = [
          ("written", "echo new > written/file", "new\n"),
          ("mode", "chmod 0 mode/file", "Permission denied"),
          ("gone", "rm gone/file", "No such file"),
        ]
        for (name, change, result) in changes {
          try await delegate(name + "/file", bed)
          try await bed.login.check("cd \(share.path); \(change)", as: .init(uid: 4202, gid: 4200))
          // The node learns of changes that do not go through the MDS within a stated time.
          try await eventually("the node sees: \(change)", within: .seconds(10)) {
            try await bed.seen("cat \(name)/file", in: share).contains(result)
          }
        }
        try await delegate("replaced/file", bed)
        let read = "dd iflag=direct status=none <&3"
        let reader = try await bed.hold("exec 3< replaced/file", then: read, in: share)
        try await bed.run("cd replaced; echo new > next; mv next file", on: bed.login, in: share)
        // The MDS keeps a closed file open at the filer for some seconds.
        try await Task.sleep(for: .seconds(5))
        #expect(try await reader() == "old\n")

        for event in events { try await lock(event + "/file", through: event, bed) }

        try await delegate("revoked/file", bed)
        let loser = try await bed.hold("exec 3< revoked/file; flock -s 3", then: read, in: share)
        try await bed.restartMDS(signal: SIGKILL) {
          try await bed.filer.guest.check(FilerLockTests.revocation)
          try await bed.run("(flock 1; echo new) 1<> revoked/file", on: bed.login, in: share)
        }
        try await eventually("the loss is reported", within: .seconds(90)) {
          try await bed.status().problems.contains { $0.kind == "filer_lock_lost" }
        }
        #expect(try await loser().contains("Input/output error"))
      }
    }

    private func lock(_ path: String, through event: String, _ bed: FilerTestBed) async throws {
      try await delegate(path, bed)
      let before = try await sentCount("LOCK", bed)
      let finish = try await bed.hold(
        "exec 3< \(path); flock -s 3", then: "dd iflag=direct status=none <&3", in: share)
      try #require(try await sentCount("LOCK", bed) == before, "the client has locked by itself")
      switch event {
      case "peer": kill(try bed.cluster.peers[0].daemon.pid, SIGKILL)
      case "stop": try await bed.restartMDS(signal: SIGTERM) {}
      case "kill": try await bed.restartMDS(signal: SIGKILL) {}
      case "filer": try await bed.filer.restart()
      default: break
      }
      let attempt = "flock -n 3 3<> \(path) || echo held"
      #expect(try await bed.run(attempt, on: bed.login, in: share) == "held\n", "\(event)")
      #expect(try await finish() == "old\n", "\(event)")
      try await bed.run("(flock 1; echo new) 1<> \(path)", on: bed.login, in: share)
      #expect(try await bed.seen("flock -s \(path) cat \(path)", in: share) == "new\n", "\(event)")
    }
  }
}
