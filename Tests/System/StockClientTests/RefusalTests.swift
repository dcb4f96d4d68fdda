import Foundation
import Glibc
import Lab
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import Testing

extension StockClients {
  /// A user without read permission gets no file data from the MDS or from a data server.
  @Suite(
    "Refusal", .serialized, .timeLimit(.minutes(3)),
    SharedCluster(
      fileCount: 20, byteCount: 1_000_000, squash: .none,
      files: [
        MadeFile(path: "private/first", byteCount: 300_000, mode: 0o640),
        MadeFile(path: "private/second", byteCount: 300_000, mode: 0o640),
      ], prepare: { $0.mds.configuration.exports[0].servesPrivate = true }))
  struct RefusalTests {
    /// A user with access through a supplementary group. Group 0 is the only group in a user
    /// namespace, and the user need not exist there.
    private static let member = Guest.User(uid: 1234, gid: 1234, groups: [0])
    private static let stranger = Guest.User(uid: 1235, gid: 1235, groups: [7])
    private static let memberCall = AuthsysParms(uid: 1234, gid: 1234, gids: [0])
    private static let strangerCall = AuthsysParms(uid: 1235, gid: 1235, gids: [7])
    private static let byteCount = 300_000
    private static let folder = "\(mountPoint)/private"
    private let cluster: StockCluster

    init() throws { cluster = try SharedCluster.get() }

    @Test("a user without permission cannot read a file, whether or not it is cached")
    func mount() async throws {
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      let before = try await peer.readBytes()
      let expected = try await cluster.expected("md5sum first", in: "private")
      for _ in 0..<2 {
        let refused = try await guest.run("cat \(Self.folder)/first", as: Self.stranger)
        #expect(refused.status != 0)
        #expect(refused.outputBytes.isEmpty)
        #expect(refused.error.contains("Permission denied"))
        let read = try await guest.run("md5sum \(Self.folder)/first", as: Self.member)
        #expect(read.status == 0)
        #expect(read.output.hasPrefix(expected.prefix(32)))
      }
      #expect(try await peer.readBytes() - before >= Self.byteCount)
    }

    @Test("a data server refuses a READ with a filehandle and stateid copied off the wire")
    func dataServer() async throws {
      let peer = try await cluster.peer(0)
      let stolen = try await steal()
      let (first, second) = (stolen.first, stolen.second)
      let expected = try Data(
        contentsOf: URL(fileURLWithPath: cluster.exportPath + "/private/first"))
      let before = try await peer.status()

      let owner = stolen.owner
      let minorversion = stolen.minorversion
      let sequence = stolen.sequence
      let connection = try await cluster.nodes[1].connect(
        to: cluster.nodes[0].address, port: 2049)
      let outcomes = try await cluster.nodes[1].inside {
        // Use the real client's identity, which any eavesdropper can copy.
        let client = try RawClient(
          RawConnection(descriptor: connection, address: "the peer"), owner: owner,
          flags: [.USE_PNFS_DS], minorversion: minorversion,
          sequence: sequence)
        var madeUp = first.stateid
        madeUp.other.low ^= 0x5a5a_5a5a
        let outcomes = [
          "the reader itself": try client.read(
            first.handle, stateid: first.stateid, as: Self.memberCall),
          "another user": try client.read(
            first.handle, stateid: first.stateid, as: Self.strangerCall),
          "the reader without the group": try client.read(
            first.handle, stateid: first.stateid, as: AuthsysParms(uid: 1234, gid: 1234)),
          "nobody in particular": try client.read(
            first.handle, stateid: first.stateid, as: AuthsysParms(uid: 65534, gid: 65534)),
          "a made-up stateid": try client.read(
            first.handle, stateid: madeUp, as: Self.memberCall),
          "the anonymous stateid": try client.read(
            first.handle, stateid: .anonymous, as: Self.memberCall),
          "the stateid that reads past locks": try client.read(
            first.handle, stateid: .readBypass, as: Self.memberCall),
          "another file's handle": try client.read(
            second.handle, stateid: first.stateid, as: Self.memberCall),
          "another file's stateid": try client.read(
            first.handle, stateid: second.stateid, as: Self.memberCall),
          "the reader once more": try client.read(
            first.handle, stateid: first.stateid, as: Self.memberCall),
        ]
        // A stock client that unmounts waits for every session of its identity to end.
        client.credential = RawClient.root
        try client.alone(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session.id))
        return outcomes
      }
      let local = try await cluster.nodes[1].connect(to: cluster.nodes[0].address, port: 2049)
      let stranger = try await cluster.nodes[1].inside {
        let client = try RawClient(
          RawConnection(descriptor: local, address: "the peer"),
          owner: ClientOwner4(verifier: 1, ownerid: Array("thief".utf8)),
          flags: [.USE_PNFS_DS], minorversion: minorversion)
        return [
          try client.read(first.handle, stateid: first.stateid, as: Self.memberCall),
          try client.read(first.handle, stateid: first.stateid, as: Self.strangerCall),
        ]
      }
      let after = try await peer.status()

      let right = ReadOutcome.data(Array(expected.prefix(4096)))
      for (who, outcome) in outcomes {
        if who == "the reader itself" || who == "the reader once more" {
          let isRight = outcome == right
          #expect(isRight, "\(who)")
        } else {
          #expect(isRefusal(outcome), "\(who)")
        }
      }
      for outcome in stranger {
        #expect(isRefusal(outcome), "another client")
      }
      #expect(after.readBytes - before.readBytes == 2 * 4096)
      stolen.job.kill()
      _ = try await stolen.job.output(within: .seconds(10))
    }

    @Test("the MDS refuses a READ with a filehandle and stateid copied off the wire")
    func metadataServer() async throws {
      try await cluster.peer(0)
      let stolen = try await steal()
      let minorversion = stolen.minorversion
      // A data server's filehandle is a routing cookie followed by the MDS's filehandle.
      let handle = NfsFh4(
        ByteBuffer(bytes: stolen.first.handle.bytes.readableBytesView.dropFirst(8)))
      let stateid = stolen.first.stateid
      let before = try await cluster.mds.status()
      let connection = try await cluster.nodes[1].connect(
        to: cluster.mds.node.address, port: 2049)
      let outcomes = try await cluster.nodes[1].inside {
        let client = try RawClient(
          RawConnection(descriptor: connection, address: "the MDS"),
          owner: ClientOwner4(verifier: 2, ownerid: Array("thief".utf8)),
          flags: [], minorversion: minorversion)
        return [
          "the member": try client.read(handle, stateid: .anonymous, as: Self.memberCall),
          "another user": try client.read(handle, stateid: .anonymous, as: Self.strangerCall),
          "another user with the stateid": try client.read(
            handle, stateid: stateid, as: Self.strangerCall),
          "another client with the stateid": try client.read(
            handle, stateid: stateid, as: Self.memberCall),
        ]
      }
      let expected = try Data(
        contentsOf: URL(fileURLWithPath: cluster.exportPath + "/private/first"))
      let isRight = outcomes["the member"] == .data(Array(expected.prefix(4096)))
      #expect(isRight)
      #expect(outcomes["another user"] == .refused(.NFS4ERR_ACCESS))
      for who in ["another user with the stateid", "another client with the stateid"] {
        #expect(
          outcomes[who] == .refused(.NFS4ERR_ACCESS)
            || outcomes[who] == .refused(.NFS4ERR_BAD_STATEID), "\(who)")
      }
      #expect(try await cluster.mds.status().readBytes - before.readBytes == 4096)
      stolen.job.kill()
      _ = try await stolen.job.output(within: .seconds(10))
    }

    /// Whether the outcome is an error that makes a stock client fall back to the MDS.
    private func isRefusal(_ outcome: ReadOutcome) -> Bool {
      outcome == .refused(.NFS4ERR_ACCESS) || outcome == .refused(.NFS4ERR_PNFS_NO_LAYOUT)
    }

    private struct Stolen: Sendable {
      var owner: ClientOwner4
      var minorversion: UInt32
      var sequence: UInt32
      var first: (handle: NfsFh4, stateid: Stateid4)
      var second: (handle: NfsFh4, stateid: Stateid4)
      /// Holds the files open.
      var job: Guest.Job
    }

    /// Reads both files through a data server as a group member, and captures the arguments of the
    /// READs.
    private func steal() async throws -> Stolen {
      let node = cluster.nodes[0]
      let guest = try await cluster.client(0)
      try await guest.unmount(mountPoint)
      let capture = try await Capture.start(
        "steal\(UInt32.random(in: 0 ... .max))", on: node, interface: "br0",
        filter: "tcp port 2049")
      try await guest.mount(
        cluster.mds.node.address, path: "/export", at: mountPoint)
      try await guest.dropCaches()
      // The first file is read before the second is opened, so the READs come in this order.
      let job = try guest.start(
        """
        (
          exec 3<\(Self.folder)/first && head -c \(Self.byteCount) <&3 >/dev/null &&
          exec 4<\(Self.folder)/second && head -c \(Self.byteCount) <&4 >/dev/null &&
          touch /tmp/open && exec sleep 1000
        ) || touch /tmp/open
        """, as: Self.member)
      try await guest.check("/run/wait-for /tmp/open; rm -f /tmp/open")
      try await capture.stop()
      let record = try await WireRecord.of(
        capture, from: guest.address, to: node.address, on: node)
      let reads = record.reads
      guard let owner = record.owner, let sequence = record.createSequence,
        let first = reads.first,
        let second = reads.first(where: { $0.handle != first.handle })
      else { throw LabError("the capture lacks the session or a READ: \(record)") }
      return Stolen(
        owner: owner, minorversion: record.minorversion, sequence: sequence &+ 1,
        first: (first.handle, first.arguments.stateid),
        second: (second.handle, second.arguments.stateid), job: job)
    }
  }
}

private enum ReadOutcome: Equatable {
  case data([UInt8])
  case refused(Nfsstat4)
}

extension RawClient {
  /// Creates a session without a backchannel, so that the real client keeps its callbacks.
  fileprivate convenience init(
    _ connection: RawConnection, owner: ClientOwner4, flags: Exchgid4Flags, minorversion: UInt32,
    sequence: UInt32? = nil
  ) throws {
    var parameters = SessionParameters(owner: owner, minorversion: minorversion)
    parameters.exchangeFlags = flags
    parameters.sessionFlags = []
    try self.init(connection, parameters: parameters, sequence: sequence)
  }

  /// Reads the first 4,096 bytes of a file as a user.
  /// - Throws: if the connection or the session fails.
  fileprivate func read(_ handle: NfsFh4, stateid: Stateid4, as user: AuthsysParms) throws
    -> ReadOutcome
  {
    credential = user.credential
    do {
      return .data(try read(handle, stateid, count: 4096))
    } catch CompoundError.status(let status, let operation) where operation != .OP_SEQUENCE {
      return .refused(status)
    }
  }
}
