import Foundation
import InProcessCluster
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import PeerDirectories
import RawNFS
import Support
import TestHistory
import TestSupport
import Testing

/// Sends the same random COMPOUNDs to a peer and to the MDS, on a tree that does not change.
@Suite struct RandomCompoundTests {
  private static let files: [(path: String, byteCount: Int, mode: mode_t)] = [
    ("empty", 0, 0o644), ("small", 5, 0o644), ("program", 5000, 0o755), ("private", 9, 0o600),
    ("large", 1_200_000, 0o644), ("sub/small", 70_000, 0o444), ("sub/only-run", 3, 0o711),
  ]
  private static let names =
    ["empty", "small", "program", "private", "large", "sub", "only-run", "link", "missing"]
    + ["", ".", "..", "sub/small", "small\0", String(repeating: "n", count: 300)]
  /// A READ at the MDS can change the access time.
  private static let attributes = (0..<96).filter {
    Bitmap4(attributes: [$0]).isSubset(of: ListedFile.attributeMask) && $0 != FATTR4.TIME_ACCESS
  }

  private struct Generator {
    var random: SplitMix64
    let handles: [NfsFh4]

    mutating func pick<Value>(_ values: [Value]) -> Value {
      values[.random(in: values.indices, using: &random)]
    }

    mutating func name() -> [UInt8] { Array(pick(pick([names, Array(names[..<9])])).utf8) }

    mutating func mask() -> Bitmap4 {
      Bitmap4(attributes: attributes.filter { _ in Bool.random(using: &random) })
    }

    mutating func operation() -> (inout CompoundBuilder) -> Void {
      func some<Op: NfsOperation>(_: Op.Type, _ arguments: Op.Arguments)
        -> (inout CompoundBuilder) -> Void
      { { $0.append(Op.self, arguments) } }
      switch Int.random(in: 0..<12, using: &random) {
      case 0: return some(PUTFH.self, PUTFH4args(object: pick(handles)))
      case 1, 2: return some(LOOKUP.self, LOOKUP4args(objname: name()))
      case 3: return some(GETFH.self, Void4())
      case 4, 5: return some(GETATTR.self, GETATTR4args(attrRequest: mask()))
      case 6:
        let access = Access4(rawValue: .random(in: 0..<512, using: &random))
        return some(ACCESS.self, ACCESS4args(access: access))
      case 7: return some(READLINK.self, Void4())
      case 8:
        let arguments = READDIR4args(
          cookie: 0, cookieverf: 0, dircount: 0, maxcount: pick([8, 200, 500, 8192]),
          attrRequest: mask())
        return some(READDIR.self, arguments)
      case 9: return some(GETXATTR.self, GETXATTR4args(name: name()))
      default:
        let arguments = READ4args(
          stateid: .anonymous, offset: pick([0, 0, 3, 5, 69_999, 1_048_570, 1 << 40]),
          count: pick([0, 1, 7, 4096, 80_000]))
        return some(READ.self, arguments)
      }
    }

    /// Returns a PUTFH and what follows it. An OPEN comes second, and is closed at the end.
    mutating func compound() -> (opens: Bool, steps: [(inout CompoundBuilder) -> Void]) {
      let start = PUTFH4args(object: pick(handles))
      var steps: [(inout CompoundBuilder) -> Void] = [{ $0.append(PUTFH.self, start) }]
      guard pick([true, false, false]) else {
        return (false, steps + (0..<pick([1, 1, 2, 3, 5])).map { _ in operation() })
      }
      let open = OPEN4args(
        pick([.fh, .null(name())]),
        access: OPEN4.SHARE_ACCESS_READ | OPEN4.SHARE_ACCESS_WANT_NO_DELEG,
        owner: StateOwner4(clientid: 0, owner: [1]))
      steps.append { [mask = mask()] in
        $0.append(OPEN.self, open)
        $0.append(GETFH.self, Void4())
        $0.append(ACCESS.self, .ofLinux)
        $0.append(GETATTR.self, GETATTR4args(attrRequest: mask))
        $0.append(CLOSE.self, CLOSE4args(seqid: 0, openStateid: .current))
      }
      return (true, steps)
    }
  }

  @Test("a peer's reply has the same bytes as the MDS's")
  func sameBytes() async throws {
    for seed in TestLength.seeds {
      try await compare(count: scaled(4000, full: 12_000), seed: seed)
    }
  }

  private func compare(count: Int, seed: UInt64) async throws {
    var configuration = InProcessCluster.Configuration()
    configuration.exports = [("env", "env", "access: rw, serve: {metadata: true}")]
    try await InProcessCluster.with(configuration) { cluster in
      for (path, byteCount, mode) in Self.files {
        try cluster.put((0..<byteCount).map { UInt8($0 % 251) }, at: "env/" + path, mode: mode)
      }
      symlink("small", cluster.directory.path + "/env/link")
      let peer = cluster.peers[0]
      let clients = try [peer, cluster.mds].map { try RawClient($0.nfsConnection()) }
      let paths =
        ["env", "env", "env", "env/sub", "env/link"] + Self.files.map { "env/" + $0.path }
      var generator = Generator(
        random: SplitMix64(seed: seed), handles: try paths.map { try clients[0].lookup($0) })
      try cluster.warm(["small"], in: generator.handles[0], by: clients[0], of: peer)
      for index in 0..<count {
        let (opens, steps) = generator.compound()
        let (uid, cut) = (
          generator.pick([0, 1000, 1001] as [UInt32]), generator.random.next() % 200
        )
        let replies = try clients.map { client in
          var request = client.session.request(cachethis: false) { for step in steps { step(&$0) } }
          if !opens, cut < 3 { request.moveWriterIndex(to: request.writerIndex - 4 * Int(cut + 1)) }
          let credential = AuthsysParms(uid: uid, gid: uid).credential
          let connection = client.connection
          var reply = try [UInt8](
            buffer: connection.results(of: connection.compoundCall(request, as: credential)))
          // The stateid and the change_info4 of an OPEN differ, and so do the results of SEQUENCE.
          if opens, reply.count >= 108 { reply.removeSubrange(72..<108) }
          reply.removeSubrange(20..<56)
          return reply
        }
        try #require(replies[0] == replies[1], "call \(index) of seed \(seed)")
      }
      // A call that the peer relays compares nothing.
      #expect(try peer.counter("mount_forwarded_calls") < count * 3 / 4)
    }
  }
}
