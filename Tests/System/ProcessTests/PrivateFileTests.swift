import ClusterWire
import Foundation
import Lab
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import Support
import Testing
import XDR

/// An MDS, a peer and a compromised member on the third host, which `/closed` does not admit.
private struct PrivateTestBed: Sendable {
  let cluster: Cluster
  let mds: Daemon
  let peer: Daemon
  let rogue: RogueMember

  static let files = [
    "export/public", "export/secret", "export/secret2", "export/home/file", "export/removed",
    "export/hidden", "export/shared/file", "closed/file", "env/file", "env/secret",
    "env/home/open/file",
  ]

  static func start(servesPrivate: Bool) async throws -> PrivateTestBed {
    let cluster = try await Cluster.create(peerCount: 2)
    let base = cluster.directory
    for name in files {
      let url = URL(fileURLWithPath: base + "/" + name)
      try FileManager.default.createDirectory(
        at: url.deletingLastPathComponent(), withIntermediateDirectories: true)
      // Random bytes are stored uncompressed, so they can be found on the cache disk.
      try Data((0..<4096).map { _ in UInt8.random(in: 0...255) }).write(to: url)
      chmod(url.path, name.contains("secret") ? 0o600 : 0o644)
    }
    for name in ["export/home", "env/home"] { chmod(base + "/" + name, 0o700) }
    let mdsHost = cluster.mdsNode.address
    let peerHost = cluster.peerNode.address
    var exports = [
      Export(path: base + "/export", pseudo: "/", isWritable: true, squash: .none),
      Export(path: base + "/env", pseudo: "/env", squash: .none, servesMetadata: true),
      Export(path: base + "/closed", pseudo: "/closed"),
    ]
    exports[0].servesPrivate = servesPrivate
    exports[1].servesPrivate = servesPrivate
    exports[2].clients = [mdsHost, peerHost]
    let mds = try await cluster.mds.start {
      $0.exports = exports
      let names = [mdsHost: "third", cluster.stranger.address: "third", peerHost: "first"]
      $0.localities = names.mapValues { Locality(node: $0) }
    }
    let peer = try await cluster.peer.start()
    return PrivateTestBed(
      cluster: cluster, mds: mds, peer: peer, rogue: try await RogueMember.join(cluster))
  }

  @discardableResult
  func run(_ arguments: String...) async throws -> String {
    try await cluster.mdsNode.run([Daemon.program("p2pnfs")] + arguments)
  }

  /// Runs `body` as root on a host that all exports admit.
  func asClient<Value: Sendable>(
    _ body: @escaping @Sendable (RawClient) throws -> Value
  ) async throws -> Value {
    try await cluster.mdsNode.inside {
      // The MDS would make a client that follows referrals wait for the peer of this node.
      var parameters = RawClient.parameters(
        ClientOwner4(verifier: 1, ownerid: Array("\(UInt64.random(in: 0...(.max)))".utf8)))
      parameters.exchangeFlags = []
      let client = try RawClient(RawConnection(to: cluster.mdsNode.address), parameters: parameters)
      try client.completeReclaims()
      return try body(client)
    }
  }

  func file(_ path: String) async throws -> BlockFile1 {
    try await asClient { client in
      let handle = try client.lookup(path)
      let change = try client.change(of: handle)
      return BlockFile1(fh: handle, change: change, size: 4096, blockBytes: 262_144)
    }
  }

  /// Returns the name of the first object of a directory.
  func name(of directory: NfsFh4) async throws -> NfsFh4 {
    let epoch = try await cluster.stranger.inside { () throws -> UInt64 in
      try rogue.client(of: cluster.mdsNode.address)
        .perform(PROXY_SYNC.self, PROXY_SYNC4args(epoch: 0, position: 0, state: .released)).epoch
    }
    return NfsFh4(ObjectID.named(.init(.directory, directory: directory, high: epoch, low: 0)).wire)
  }

  /// Returns the reply that the compromised member gets to a FETCH.
  func fetch(_ file: BlockFile1, from node: Node) async throws -> FETCH1res {
    try await cluster.stranger.inside {
      // The MDS must not redirect, and a peer must fetch the block if it lacks it.
      let rank: UInt32 = node.address == cluster.mdsNode.address ? 0 : .max
      let arguments = FETCH1args(file: file, index: 0, isDemand: true, rank: rank)
      return try FETCH1res(xdr: rogue.connect(to: node.address).call(.FETCH, arguments.xdr).results)
    }
  }

  /// Returns which of the MDS and the peer give the compromised member a block.
  func sources(of file: BlockFile1) async throws -> [String] {
    var names: [String] = []
    for (name, node) in [("mds", cluster.mdsNode), ("peer", cluster.peerNode)] {
      if case .block = try await fetch(file, from: node) { names.append(name) }
    }
    // A member that is refused a block does not learn its digest either.
    if !names.contains("mds") {
      let reply = try await cluster.stranger.inside {
        var arguments = FETCH1args(file: file, index: 0, isDemand: true, rank: 0)
        arguments.isDescribeOnly = true
        let connection = try rogue.connect(to: cluster.mdsNode.address)
        return try FETCH1res(xdr: connection.call(.FETCH, arguments.xdr).results)
      }
      if case .block = reply { names.append("digest") }
    }
    return names
  }

  func content(_ name: String) throws -> Data {
    try Data(contentsOf: URL(fileURLWithPath: cluster.directory + "/" + name))
  }

  func isOnDisk(_ content: Data) -> Bool {
    let cache = cluster.cachePath + "/"
    return (FileManager.default.subpaths(atPath: cache) ?? []).contains {
      FileManager.default.contents(atPath: cache + $0)?.range(of: content.prefix(64)) != nil
    }
  }
}

extension ProcessTests {
  @Suite("Private files", .timeLimit(.minutes(3)))
  struct PrivateFileTests {
    private static let refusals = #"audit_events_total{event="fetch_refused"}"#

    @Test("by default a member gets only public files of its exports, and caches keep no others")
    func byDefault() async throws {
      let bed = try await PrivateTestBed.start(servesPrivate: false)
      try await bed.run("warm", "/", "--allow-skipped")
      #expect(try await bed.sources(of: bed.file("public")) == ["mds", "peer"])
      let permits = try await bed.mds.metric("permit_requests")
      #expect(try await bed.sources(of: bed.file("shared/file")) == ["mds", "peer"])
      #expect(try await bed.mds.metric("permit_requests") == permits)
      for path in ["secret", "home/file"] {
        #expect(try await bed.sources(of: bed.file(path)).isEmpty)
        #expect(try !bed.isOnDisk(bed.content("export/" + path)))
        let why = try await bed.run("why", "/" + path, "--client", bed.cluster.peerNode.address)
        #expect(why.contains("it is private"))
      }
      try await bed.asClient { client in
        let (handle, stateid) = try client.open("secret")
        #expect(try client.layout(of: (handle, stateid)) == nil)
        #expect(client.layoutRefusal == .NFS4ERR_LAYOUTUNAVAILABLE)
        #expect(try client.read(handle, stateid).count == 64)
      }
      try await expectClosedExport(bed)
      try await expectNoPrivateListing(bed)
      try await expectEviction(bed)
    }

    private func expectClosedExport(_ bed: PrivateTestBed) async throws {
      let file = try await bed.file("closed/file")
      #expect(try bed.isOnDisk(bed.content("closed/file")))
      #expect(try await bed.sources(of: file).isEmpty)
      #expect(try await bed.mds.metric(Self.refusals) > 0)
      #expect(try await bed.peer.metric(Self.refusals) > 0)
      // The member may relay calls for this address, which the export admits.
      let mds = bed.cluster.mdsNode.address
      let claimed = HostAddress(mds.split(separator: ".").compactMap { UInt8($0) })
      try await bed.cluster.stranger.inside {
        let client = try bed.rogue.relayedClient(of: mds, at: claimed)
        #expect(try nfsStatus { try client.read(file.fh) } == .NFS4ERR_ACCESS)
      }
    }

    private func expectNoPrivateListing(_ bed: PrivateTestBed) async throws {
      for path in ["env", "env/home", "env/home/open"] {
        var object = try await bed.file(path)
        object.fh = try await bed.name(of: object.fh)
        object.change = 0
        let expected: [String] = path == "env" ? ["mds", "peer"] : []
        #expect(try await bed.sources(of: object) == expected, "\(path)")
      }
    }

    private func expectEviction(_ bed: PrivateTestBed) async throws {
      var doomed: [(file: BlockFile1, content: Data)] = []
      for path in ["removed", "hidden", "shared/file"] {
        let content = try bed.content("export/" + path)
        #expect(bed.isOnDisk(content))
        doomed.append((try await bed.file(path), content))
      }
      try await bed.asClient { client in
        try client.perform(
          REMOVE.self, REMOVE4args(target: Array("removed".utf8)), on: client.lookup(""))
        var attributes = FileAttributes()
        attributes.mode = 0o700
        let change = SETATTR4args(stateid: .anonymous, objAttributes: Fattr4(attributes))
        for path in ["hidden", "shared"] {
          try client.perform(SETATTR.self, change, on: client.lookup(path))
        }
      }
      for (file, content) in doomed {
        try await eventually("the blocks are erased", within: .seconds(60)) {
          try await Task.sleep(for: .milliseconds(200))
          return !bed.isOnDisk(content)
        }
        #expect(try await bed.sources(of: file).isEmpty)
      }
      #expect(try bed.isOnDisk(bed.content("export/public")))
    }

    /// A second peer gets a private file for its client without a block from the MDS.
    private func expectSharing(_ bed: PrivateTestBed) async throws {
      let cluster = bed.cluster
      let second = try await cluster.peers[1].start()
      let node = second.node
      try await eventually("the second peer knows what the first one holds") {
        try await second.entries("availability_versions") >= 3
      }
      let served = try await bed.mds.metric("blocks_served_total")
      let bytes = try await node.inside {
        try PeerReader(cluster, owner: "second", file: "secret2", at: node).read()
      }
      #expect(try bytes == Array(bed.content("export/secret2").prefix(64)))
      #expect(try await bed.mds.metric("blocks_served_total") == served)
      _ = try await second.terminate()
    }

    @Test("a member gets a private listing only once one of its users may list it and reach it")
    func byClass() async throws {
      let bed = try await PrivateTestBed.start(servesPrivate: true)
      let cluster = bed.cluster
      let mds = bed.cluster.mdsNode.address
      try await eventually("the peer has the file, and therefore its directory") {
        try await Task.sleep(for: .milliseconds(200))
        _ = try? await cluster.peerNode.inside {
          let client = try RawClient(to: cluster.peerNode.address)
          let directory = try client.lookup("env/home/open")
          _ = try client.change(of: directory)
          try client.perform(OPEN.self, client.opening("file"), on: directory)
        }
        return try await bed.peer.metric(#"mount_objects_loaded_total{kind="bundle"}"#) > 0
      }
      var object = try await bed.file("env/home/open")
      let directory = object.fh
      object.fh = try await bed.name(of: directory)
      object.change = 0
      for (uid, expected) in [(4321, []), (0, ["mds", "peer"])] as [(UInt32, [String])] {
        try await cluster.stranger.inside {
          _ = try bed.rogue.connect(to: mds).call(.KEEP, KEEP1args(rules: 0, files: []).xdr)
          let connection = try bed.rogue.relayedClient(of: mds, at: .unknown).connection
          let question = ADMIT1args(object: directory, directory: directory, permissionClass: 0)
          var call = connection.blockCall(.ADMIT, question.xdr)
          call.cred = AuthsysParms(uid: uid, gid: uid).credential
          #expect(try ADMIT1res(xdr: connection.results(of: call)).access.contains(.READ))
        }
        try await eventually("the peer has forgotten its refusal") { [object] in
          try await bed.sources(of: object) == expected
        }
      }
      #expect(try await bed.sources(of: bed.file("env/secret")).isEmpty)
    }

    @Test("with serve.private, only a grant or a warm job gets a member a private file")
    func withProof() async throws {
      let bed = try await PrivateTestBed.start(servesPrivate: true)
      let cluster = bed.cluster
      let rogue = bed.rogue
      try await bed.run("warm", "/secret2", "/home", "/public")
      #expect(try bed.isOnDisk(bed.content("export/secret2")))
      #expect(try await bed.sources(of: bed.file("public")) == ["mds", "peer"])
      try await expectNoPrivateListing(bed)

      try await expectSharing(bed)

      let mounted = try bed.content("env/secret")
      try await eventually("a mount of the peer reads through its cache") {
        try await Task.sleep(for: .milliseconds(200))
        _ = try? await cluster.peerNode.inside { () throws -> [UInt8] in
          let client = try RawClient(to: cluster.peerNode.address)
          let file = try client.open("env/secret")
          return try client.read(file.handle, file.stateid)
        }
        return bed.isOnDisk(mounted)
      }

      let expected = Array(try bed.content("export/secret").prefix(64))
      let stolen = try await cluster.peerNode.inside { () throws -> PROXY_OPEN4args in
        let reader = try PeerReader(cluster, owner: "reader", file: "secret")
        #expect(try reader.read() == expected)
        return reader.atMDS.proxyOpening(reader.handle, reader.stateid)
      }
      let granted = try await bed.file("secret2")
      try await cluster.stranger.inside {
        let client = try rogue.client(of: cluster.mdsNode.address)
        try client.register(rogue.registration())
        _ = try client.connection.call(.KEEP, KEEP1args(rules: 0, files: []).xdr)
        let status = try client.compound { $0.append(PROXY_OPEN.self, stolen) }.status
        #expect(status == .NFS4ERR_PNFS_NO_LAYOUT)
        // A client of this member's own mount does entitle it to a private file.
        let mounted = try rogue.relayedClient(of: cluster.mdsNode.address, at: .unknown)
        let file = try mounted.open("secret2")
        var routed =
          stolen.fh.bytes.getSlice(at: stolen.fh.bytes.readerIndex, length: 8) ?? ByteBuffer()
        routed.writeImmutableBuffer(file.handle.bytes)
        var arguments = stolen
        arguments.fh = NfsFh4(routed)
        arguments.stateid = file.stateid
        arguments.client.ownerid =
          mounted.owner.ownerid + " (via \(String(rogue.identity.id.rawValue, radix: 16)))".utf8
        arguments.client.verifier = mounted.owner.verifier
        try client.perform(PROXY_OPEN.self, arguments)
      }
      #expect(try await bed.sources(of: granted) == ["mds", "peer"])
      for path in ["secret", "home/file", "env/secret"] {
        for node in [cluster.mdsNode, cluster.peerNode] {
          #expect(try await bed.fetch(bed.file(path), from: node) == .refused, "\(path)")
        }
      }
      try await expectErasure(bed, granted: granted)
    }

    /// Stricter rules erase private files from a running peer, and from one that was down.
    /// - Parameter granted: a file whose delegation the compromised member does not return.
    private func expectErasure(_ bed: PrivateTestBed, granted: BlockFile1) async throws {
      let names = ["env/secret", "export/secret", "export/secret2"]
      func cached() throws -> [String] { try names.filter { bed.isOnDisk(try bed.content($0)) } }
      try await waitUntil("all are cached") { try cached() == names }
      try await bed.cluster.mds.apply { $0.exports[1].squash = .root }
      try await waitUntil("root's file is erased") { try !cached().contains(names[0]) }
      await bed.cluster.peer.kill()
      #expect(try cached() == Array(names[1...]))
      try await bed.cluster.mds.apply { $0.exports[0].overrides = ["sec: [krb5]"] }
      #expect(try await bed.fetch(granted, from: bed.cluster.mdsNode) == .refused)
      try await bed.cluster.peer.start()
      try await waitUntil("the files from before Kerberos are erased") { try cached().isEmpty }
    }
  }
}
