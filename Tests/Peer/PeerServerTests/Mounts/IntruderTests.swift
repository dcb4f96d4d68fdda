import Foundation
import InProcessCluster
import NFSv4
import NIOCore
import ONCRPC
import RPC
import RawNFS
import TestHistory
import TestSupport
import Testing

/// An unprivileged user connects to the node's peer from an ordinary port, and all exports are
/// `secure`. See `TestLength.seeds` for other seeds.
@Suite(.serialized, .enabled(if: geteuid() == 0, "needs root, for reserved ports"))
struct IntruderTests {
  private func withCluster(_ body: (InProcessCluster) throws -> Void) async throws {
    var configuration = InProcessCluster.Configuration()
    configuration.isSecure = true
    configuration.exports = [("env", "env", "access: rw, serve: {metadata: true, private: true}")]
    try await InProcessCluster.with(configuration) { try body($0) }
  }

  @Test("random calls get nothing that the MDS would refuse, and do not disturb a mount")
  func randomCalls() async throws {
    for seed in TestLength.seeds {
      try await withCluster { cluster in
        let mount = try Mount(in: cluster)
        let intruder = try Intruder(seed: seed, beside: mount.client, in: cluster)
        do {
          try mount.work(beside: intruder, rounds: scaled(25, full: 150))
        } catch {
          let subject = error is Intruder.Breach ? "breach" : "a call failed"
          let calls = intruder.log.suffix(60).joined(separator: "\n")
          Issue.record("seed \(seed), step \(intruder.log.count): \(subject): \(error)\n\(calls)")
        }
      }
    }
  }

  /// The node's kernel, whose user 1000 reads files and writes one under a lock.
  private struct Mount {
    let client: RawClient
    private let cluster: InProcessCluster
    /// A client of the MDS on another node.
    private let other: RawClient
    private let names = (0..<3).map { Intruder.secret + "\($0)" }
    private let contents = Array(Intruder.secret.utf8)

    init(in cluster: InProcessCluster) throws {
      self.cluster = cluster
      client = try RawClient(cluster.peers[0].nfsConnection(fromReservedPort: true))
      client.credential = AuthsysParms(uid: 1000, gid: 1000).credential
      other = try RawClient(cluster.mds.nfsConnection(fromReservedPort: true))
      for path in names.map({ "env/read/" + $0 }) + ["env/written/file"] {
        try cluster.put(contents, at: path, mode: path.hasSuffix("1") ? 0o644 : 0o600)
        chown(cluster.directory.path + "/" + path, 1000, 1000)
      }
      try cluster.put(repeatElement(contents, count: 200_000).joined(), at: "env/read/large")
    }

    func work(beside intruder: Intruder, rounds: Int) throws {
      let directory = try client.lookup("env/read")
      let written = try client.open("env/written/file", access: OPEN4.SHARE_ACCESS_BOTH)
      let locked = (handle: written.handle, stateid: try client.lock(written, .WRITE_LT))
      let contended = try other.open(".direct/env/written/file")
      try cluster.warm(names, in: directory, by: client, of: cluster.peers[0])
      let lasting = try [names[2], "large"].map { ($0, try client.open($0, in: directory)) }
      var fixed = lasting + [("directory", (directory, written.stateid)), ("locked", locked)]
      if let layout = try other.layout(of: other.open(".direct/env/read/large")) {
        fixed.append(("layout", (layout.file.handle, lasting[1].1.stateid)))
      }
      for round in 0..<rounds {
        // The MDS has not yet heard of these opens.
        let brief = try names.prefix(2).map { ($0, try client.open($0, in: directory)) }
        intruder.targets = (brief + fixed).map { (name: $0.0, file: $0.1) }
        for _ in 0..<40 { try intruder.step() }
        for (_, file) in brief + lasting { try expect(contents, in: file) }
        for (_, file) in brief { try client.close(file) }
        try client.write(locked, [UInt8(round % 256)] + contents)
        try expect([UInt8(round % 256)] + contents, in: locked)
        guard try nfsStatus(of: { try other.lock(contended, .READ_LT) }) == .NFS4ERR_DENIED else {
          throw Intruder.Breach(description: "the mount has lost its lock")
        }
      }
      try other.overwrite(".direct/env/read/" + names[2], with: [1, 2, 3])
      try expect([1, 2, 3], in: lasting[0].1)
    }

    private func expect(_ bytes: [UInt8], in file: RawClient.File) throws {
      guard try client.read(file.handle, file.stateid).starts(with: bytes),
        try client.attributes(FATTR4.NUMLINKS, of: file.handle).numlinks == 1
      else { throw Intruder.Breach(description: "the mount gets wrong contents or attributes") }
    }
  }

  @Test(
    "a session does not exempt connections from the listener's memory budget",
    .enabled(if: scaled(false, full: true), "hundreds of TLS handshakes need an optimized build"))
  func memory() async throws {
    try await withCluster { cluster in
      let peer = cluster.peers[0]
      var request = ByteBuffer(integer: recordMark(recordBytes: 2_000_004))
      request.writeRepeatingByte(0, count: 2_000_000)
      var client = try RawClient(peer.nfsConnection())
      var senders: [(connection: RawConnection, rest: ByteBuffer)] = []
      // Incomplete requests may use half of the budget, and these would use all of it.
      for _ in 0..<ConnectionBudget.defaultBytes / request.readableBytes {
        client = RawClient(try peer.nfsConnection(), sharing: client)
        try client.compound { _ in }
        var bufferBytes: Int32 = 1 << 16
        setsockopt(client.connection.descriptor, SOL_SOCKET, SO_SNDBUF, &bufferBytes, 4)
        senders.append((client.connection, request))
      }
      // On a slow machine the peer reads less, which cannot fail the test.
      var idleRounds = 0
      while idleRounds < 25 {
        idleRounds += 1
        for index in senders.indices {
          let count = senders[index].connection.sendWithoutWaiting(senders[index].rest)
          guard count > 0 else { continue }
          senders[index].rest.moveReaderIndex(forwardBy: count)
          idleRounds = 0
        }
        usleep(20_000)
      }
      let queued = try queuedBytes(toPort: peer.port)
      let heldBytes = senders.reduce(0) { sum, sender in
        sum + (queued[port(of: sender.connection)].map { sender.rest.readerIndex - $0 } ?? 0)
      }
      #expect(heldBytes < ConnectionBudget.defaultBytes / 4 * 3)
    }
  }

  /// Returns the bytes in the kernel's buffers of each established connection, by client port.
  private func queuedBytes(toPort port: Int) throws -> [Int: Int] {
    var queued: [Int: Int] = [:]
    let table = try FileHandle(forReadingFrom: URL(filePath: "/proc/net/tcp")).readToEnd() ?? Data()
    for line in String(decoding: table, as: UTF8.self).split(separator: "\n").dropFirst() {
      // The fields are a number, two addresses with their ports, the state and the two queues.
      let fields = line.split { $0 == " " || $0 == ":" }.map { Int($0, radix: 16) ?? 0 }
      guard fields[5] == TCP_ESTABLISHED else { continue }
      if fields[4] == port { queued[fields[2], default: 0] += fields[6] }
      if fields[2] == port { queued[fields[4], default: 0] += fields[7] }
    }
    return queued
  }

  private func port(of connection: RawConnection) -> Int {
    var address = sockaddr()
    var length = socklen_t(MemoryLayout<sockaddr>.size)
    getsockname(connection.descriptor, &address, &length)
    return Int(unsafeBitCast(address, to: sockaddr_in.self).sin_port.bigEndian)
  }
}
