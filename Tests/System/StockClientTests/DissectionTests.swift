import Foundation
import Lab
import NFSv4
import Testing

extension StockClients {
  /// Checks every packet against tshark, an independent implementation of the protocol.
  @Suite(
    "Dissection", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 150, byteCount: 12_000_000,
      files: [MadeFile(path: "private/secret", byteCount: 100_000, mode: 0o640)]))
  struct DissectionTests {
    @Test("tshark decodes every field of the clients' packets, and members use TLS 1.3")
    func dissection() async throws {
      let cluster = try SharedCluster.get()
      let guests = cluster.guests.map(\.address)
      let peers = cluster.nodes.map(\.address)
      let clients = guests.map { "host \($0)" }.joined(separator: " or ")
      let fromClients = try await Capture.start(
        "clients", on: cluster.mds.node, filter: "tcp and (\(clients))")
      let fromPeers = try await Capture.start(
        "peers", on: cluster.mds.node,
        filter: "tcp port 2049 and (\(peers.map { "host \($0)" }.joined(separator: " or ")))")
      var atPeers: [Capture] = []
      for (index, node) in cluster.nodes.enumerated() {
        atPeers.append(
          try await Capture.start(
            "peer\(index)", on: node, interface: "br0",
            filter: "tcp port 2049 and (\(clients)) and not host \(cluster.mds.node.address)"))
      }

      try await run(cluster)

      for capture in atPeers + [fromClients, fromPeers] {
        #expect(try await capture.stop().dropped == 0)
      }
      // Traffic between clients and servers uses no private operations.
      let metadata = try await fromClients.dissection()
      // tshark 4.0 has no name for open_arguments (RFC 9754), which supported_attrs lists.
      let complaints = metadata.complaints.filter {
        $0.text.replacing(/Unknown(: 86\)| \(86\))/, with: "").contains(/[Uu]nknown/)
          || !$0.text.contains("86)")
      }
      #expect(complaints.isEmpty)
      #expect(metadata.messageCount > 1000)
      let fore: [NfsOpnum4] = [
        .OP_EXCHANGE_ID, .OP_CREATE_SESSION, .OP_RECLAIM_COMPLETE, .OP_SEQUENCE, .OP_PUTROOTFH,
        .OP_LOOKUP, .OP_GETATTR, .OP_ACCESS, .OP_READDIR, .OP_READLINK, .OP_OPEN, .OP_LAYOUTGET,
        .OP_GETDEVICEINFO, .OP_CLOSE, .OP_DESTROY_SESSION, .OP_DESTROY_CLIENTID,
      ]
      for operation in fore {
        #expect(metadata.operationCounts[Int(operation.rawValue)] ?? 0 > 0, "\(operation)")
      }
      let callbacks = try await operations("nfs.cb.operation", fromClients, on: cluster.mds.node)
      #expect(callbacks.contains(NfsCbOpnum4.OP_CB_LAYOUTRECALL.rawValue))
      for (index, capture) in atPeers.enumerated() {
        let data = try await capture.dissection()
        #expect(data.complaints.isEmpty, "at peer \(index + 1)")
        #expect(data.operationCounts[Int(NfsOpnum4.OP_READ.rawValue)] ?? 0 >= 2 * 150)
      }
      try await checkPeers(fromPeers, on: cluster.mds.node)
    }

    /// Runs a workload that produces every kind of packet.
    private func run(_ cluster: StockCluster) async throws {
      try await cluster.peer(0)
      try await cluster.peer(1)
      let checksums = try await cluster.expected(Look.checksums)
      // tshark 4.0 cannot decode RFC 9754, which newer kernels use with minor version 2.
      let latest = try await cluster.guests[1].hasDelegationExtensions() ? "4.1" : "4.2"
      for (index, version) in ["4.1", latest].enumerated() {
        let guest = try await cluster.client(index, options: "vers=\(version)")
        for command in [Look.list, Look.stat] {
          _ = try await cluster.seen(command, by: guest)
        }
        for _ in 0..<2 {
          #expect(try await cluster.seen(Look.checksums, by: guest) == checksums)
          try await guest.dropCaches()
        }
        // The file belongs to root, which the export squashes.
        for user in [Guest.User(uid: 1235, gid: 1235), Guest.User(uid: 0, gid: 0)] {
          let refused = try await guest.run("cat \(mountPoint)/private/secret", as: user)
          #expect(refused.status != 0)
          #expect(refused.error.contains("Permission denied"))
        }
        let written = try await guest.run("touch \(mountPoint)/new")
        #expect(written.error.contains("Read-only file system"))
        _ = try await guest.check("df \(mountPoint); df -i \(mountPoint)")
      }
      // Stopping a peer recalls its layouts, and starting one causes new layouts.
      let holder = try cluster.guests[0].start(
        "exec 3<\(mountPoint)/tree/odd/noise; head -c 4096 <&3 >/dev/null; "
          + "touch /tmp/held; /run/wait-for /tmp/go; md5sum <&3")
      try await cluster.guests[0].wait(for: "/tmp/held")
      try await cluster.peers[0].stop()
      try await cluster.guests[0].check("touch /tmp/go")
      #expect(try await holder.output().status == 0)
      try await cluster.peer(0)
      try await cluster.guests[0].dropCaches()
      #expect(
        try await cluster.seen(Look.checksums, by: cluster.guests[0]) == checksums)
      for guest in cluster.guests { try await guest.unmount(mountPoint) }
      try await cluster.peers[1].stop()
    }

    /// Checks that peers and the MDS negotiate TLS 1.3 and send no NFS operation in clear text.
    private func checkPeers(_ capture: Capture, on node: Node) async throws {
      let versions = try await node.run(
        [
          "tshark", "-n", "-r", capture.path, "-d", "tcp.port==1-2049,tls",
          "-Y", "tls.handshake.type == 2",
          "-T", "fields", "-e", "tls.handshake.extensions.supported_version",
        ], within: .seconds(60))
      #expect(Set(versions.split(separator: "\n")) == ["0x0304"])
      for field in ["nfs.opcode", "nfs.cb.operation"] {
        #expect(try await operations(field, capture, on: node).isEmpty)
      }
    }

    /// Returns the operation numbers that occur in a tshark field of a capture.
    private func operations(
      _ field: String, _ capture: Capture, on node: Node
    ) async throws -> Set<UInt32> {
      let numbers = try await node.run(
        [
          "tshark", "-n", "-r", capture.path, "-d", "tcp.port==1-2049,rpc", "-Y", field,
          "-T", "fields", "-e", field,
        ], within: .seconds(60))
      return Set(numbers.split { $0 == "\n" || $0 == "," }.compactMap { UInt32($0) })
    }
  }
}
