import Foundation
import Lab
import LabTraits
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import Support
import Testing

extension ProcessTests {
  /// Sends the same random requests to the MDS and to a peer, and compares the replies.
  @Suite("Mounts of a peer", .timeLimit(.minutes(3)))
  struct PeerMountTests {
    /// Builds a tree with mixed owners, modes, ACLs, extended attributes and links. All names are
    /// single letters, so that random lookups find some and miss others.
    private static let treeScript = """
      import os, random, struct, sys
      random.seed(1)
      ids, files = [0, 1000, 1001, 65534], []
      def acl():
          entries = [(1, 7, 0), (2, random.randrange(8), random.choice(ids)),
                     (4, 5, 0), (16, 7, 0), (32, random.choice([0, 5]), 0)]
          return struct.pack('<I', 2) + b''.join(struct.pack('<HHI', *e) for e in entries)
      def fill(directory, depth):
          for name in 'abcdefg':
              path, kind = directory + '/' + name, random.random()
              if name in 'ab' and depth < 2:
                  # The peer decides by itself only in directories that everyone may read.
                  os.mkdir(path)
                  os.chmod(path, 0o755)
                  fill(path, depth + 1)
                  continue
              if kind < 0.35 and depth < 3:
                  os.mkdir(path)
                  fill(path, depth + 1)
                  mode = random.choice([0o755] * 6 + [0o750, 0o711, 0o705, 0o744, 0o055, 0o1777])
              elif kind < 0.45:
                  os.symlink(random.choice(['a', '../b', '/missing']), path)
                  continue
              elif kind < 0.55 and files:
                  os.link(random.choice(files), path)
                  continue
              else:
                  with open(path, 'wb') as file:
                      file.write(random.randbytes(random.choice([0, 10, 5000, 150000, 600000])))
                  files.append(path)
                  mode = random.choice([0o644, 0o755, random.randrange(0o1000)])
              os.chown(path, random.choice(ids), random.choice(ids))
              os.chmod(path, mode)
              if random.random() < 0.15: os.setxattr(path, 'system.posix_acl_access', acl())
              if random.random() < 0.15: os.setxattr(path, 'user.a', b'value')
      os.chmod(sys.argv[1], 0o755)
      fill(sys.argv[1], 0)
      """

    private static let exports = [
      "root": "squash: root", "none": "squash: none",
      "all": "{squash: all, anonuid: 1000, anongid: 1001}", "insecure": "secure: false",
    ]

    /// The access time is left out, because the MDS's own reads can change it.
    private static let attributes = Bitmap4(attributes: [
      FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FSID, FATTR4.FILEID, FATTR4.MODE,
      FATTR4.NUMLINKS, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY,
      FATTR4.MOUNTED_ON_FILEID, FATTR4.FILEHANDLE, FATTR4.RDATTR_ERROR,
    ])

    private enum Request {
      case lookup([UInt8]), open([UInt8]), getattr, acl, access, readdir, readlink, parent
      case read(UInt64), getxattr

      func append(to builder: inout CompoundBuilder, by client: RawClient) {
        let attributes = PeerMountTests.attributes
        switch self {
        case .lookup(let name):
          builder.append(LOOKUP.self, LOOKUP4args(objname: name))
          builder.append(GETFH.self, Void4())
        case .open(let name):
          builder.append(OPEN.self, client.opening(String(decoding: name, as: UTF8.self)))
          builder.append(CLOSE.self, CLOSE4args(seqid: 0, openStateid: .current))
        case .getattr: builder.append(GETATTR.self, GETATTR4args(attrRequest: attributes))
        case .acl:
          builder.append(GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.ACL])))
        case .access: builder.append(ACCESS.self, ACCESS4args(access: Access4(rawValue: 0x1ff)))
        case .readdir:
          builder.append(
            READDIR.self,
            READDIR4args(
              cookie: 0, cookieverf: 0, dircount: 0, maxcount: 32_768, attrRequest: attributes))
        case .readlink: builder.append(READLINK.self, Void4())
        case .parent:
          builder.append(LOOKUPP.self, Void4())
          builder.append(GETFH.self, Void4())
        case .read(let offset):
          builder.append(READ.self, READ4args(stateid: .anonymous, offset: offset, count: 300_000))
        case .getxattr: builder.append(GETXATTR.self, GETXATTR4args(name: Array("a".utf8)))
        }
      }
    }

    /// - Returns: the status, and the results after SEQUENCE unless they contain a stateid.
    private static func send(
      _ request: Request, on handle: NfsFh4, as user: OpaqueAuth, by client: RawClient
    ) throws -> (status: Nfsstat4, results: ByteBuffer?) {
      for _ in 0..<300 {
        let compound = client.request { builder in
          builder.append(PUTFH.self, PUTFH4args(object: handle))
          request.append(to: &builder, by: client)
        }
        var reply = try client.connection.results(
          of: client.connection.compoundCall(compound, as: user))
        let status = try CompoundResults(reply).status
        guard status == .NFS4ERR_DELAY else {
          if case .open = request { return (status, nil) }
          reply.moveReaderIndex(forwardBy: 56)
          return (status, reply)
        }
        usleep(100_000)
      }
      throw LabError("\(request) is always delayed")
    }

    private static func root(of export: String, _ cluster: Cluster) throws -> NfsFh4 {
      let client = try RawClient(to: cluster.mdsNode.address, owner: export)
      return try client.lookup(export, in: client.lookup(".direct"))
    }

    /// Returns the filehandle in the results of PUTFH, LOOKUP and GETFH.
    private static func found(in results: ByteBuffer?) -> NfsFh4? {
      guard var results, results.readSlice(length: 24) != nil else { return nil }
      return try? NfsFh4(xdr: results)
    }

    private static func compare(_ cluster: Cluster, starting handles: [NfsFh4]) throws {
      var random = SplitMix64(seed: 1)
      var handles = handles
      var statuses = Set<Nfsstat4>()
      let clients = try [true, false].map { isReserved in
        try [cluster.mdsNode, cluster.peerNode].map {
          try RawClient(to: $0.address, owner: "\(isReserved)", fromReservedPort: isReserved)
        }
      }
      let ids: [UInt32] = [0, 1000, 1001, 1002]
      for _ in 0..<4000 {
        let name = [random.pick(Array("abcdefgh".utf8))]
        let request = random.pick([
          Request.lookup(name), .lookup(name), .lookup(name), .open(name), .getattr, .acl, .access,
          .readdir, .readlink, .parent, .read(random.pick([0, 7, 200_000])), .getxattr,
        ])
        let user = AuthsysParms(uid: random.pick(ids), gid: random.pick(ids), gids: [1001])
        let credential = random.pick([.none] + Array(repeating: user.credential, count: 9))
        let handle = random.pick(handles)
        let pair = clients[random.pick([0, 0, 0, 0, 1])]
        let expected = try send(request, on: handle, as: credential, by: pair[0])
        let actual = try send(request, on: handle, as: credential, by: pair[1])
        let context: Comment = "\(request) as \(user.uid):\(user.gid) on \(handle)"
        try #require(actual.status == expected.status, context)
        statuses.insert(expected.status)
        guard expected.status == .NFS4_OK else { continue }
        let isSame = actual.results == expected.results
        try #require(isSame, context)
        if case .lookup = request, let new = found(in: expected.results), !handles.contains(new) {
          handles.append(new)
        }
      }
      #expect(handles.count > 50)
      #expect(statuses.isSuperset(of: [.NFS4_OK, .NFS4ERR_ACCESS, .NFS4ERR_NOENT]))
    }

    @Test("why names the peer that a mount is referred to, and warm and evict cover objects")
    func tools() async throws {
      let (cluster, mds) = try await Cluster.startMDS { $0.serveMetadata() }
      let peer = try await cluster.peer.start { $0.listen = "0.0.0.0:20490" }
      func run(_ arguments: String...) async throws -> String {
        try await cluster.mdsNode.run([Daemon.program("p2pnfs")] + arguments)
      }
      let address = cluster.peerNode.address
      let own = try await run("why", "/env/small", "--client", address)
      #expect(own.contains("referred to \(address)"))
      let other = try await run("why", "/env/small", "--client", cluster.stranger.address)
      #expect(other.contains("a new mount stays at the MDS: no peer is registered"))
      _ = try await run("warm", "/env")
      let metrics = try await peer.text("/metrics")
      #expect(metrics.contains(#"mount_objects_loaded_total{kind="directory"} 2"#))

      func readsBundle(count: Int) async throws {
        try await eventually("the peer has loaded a bundle \(count) times") {
          try await cluster.peerNode.inside {
            let client = try RawClient(to: address)
            let file = try client.lookup("small", in: client.lookup("env"))
            _ = try Self.send(.read(0), on: file, as: RawClient.root, by: client)
          }
          return try await peer.text("/metrics")
            .contains(#"mount_objects_loaded_total{kind="bundle"} \#(count)"#)
        }
      }
      // `warm` has cached the file by itself, so its first eviction makes the mount use the bundle.
      for (index, path) in ["/env", "/env/small", "/env"].enumerated() {
        _ = try await run("evict", path)
        try await readsBundle(count: index + 1)
      }
      try await eventually("map counts the bundle") {
        try await run("map", "/env/small").contains("1 of 1 blocks")
      }
      // The file is now only in its bundle.
      #expect(try await !run("verify", "/env/small").contains(" 0 B"))
      #expect(try await !run("pin", "/env/small").contains(" 0 B"))
      let root = try await run("why", "/env", "--client", address)
      #expect(root.contains("is distributed") && root.contains("referred to \(address)"))
      try #require(mkdir(cluster.exportPath + "/closed", 0o700) == 0)
      let closed = try await run("why", "/env/closed", "--client", address)
      #expect(closed.contains("from mds") && closed.contains("not every user may read"))
      #expect(mds.isRunning)
    }

    @Test("a file that a peer has opened survives its removal and a restart of the MDS")
    func removedFile() async throws {
      let cluster = try await Cluster.create()
      let first = try await cluster.mds.start {
        $0.serveMetadata()
        $0.exports += [
          Export(path: cluster.exportPath, pseudo: "/rw", isWritable: true, squash: .none)
        ]
      }
      let peer = try await cluster.peer.start()
      let node = cluster.peerNode
      let user = RawClient.root
      let name = Array("small".utf8)
      let handle = try await cluster.stranger.inside {
        try RawClient(to: cluster.mdsNode.address).lookup(
          "small", in: Self.root(of: "env", cluster))
      }
      try await eventually("the peer has the directory") {
        try await node.inside {
          let client = try RawClient(to: node.address)
          _ = try client.lookup("small", in: client.lookup("env"))
        }
        return try await peer.metric(#"mount_objects_loaded_total{kind="directory"}"#) > 0
      }
      let holder = RawClient.parameters(ClientOwner4(verifier: 1, ownerid: [1]))
      try await node.inside {
        let client = try RawClient(RawConnection(to: node.address), parameters: holder)
        try client.completeReclaims()
        try client.perform(OPEN.self, client.opening("small"), on: client.lookup("env"))
      }
      try await eventually("the file is removed") {
        try await cluster.stranger.inside {
          let client = try RawClient(to: cluster.mdsNode.address, owner: "rm")
          let directory = try client.lookup("rw")
          _ = try nfsStatus {
            try client.perform(REMOVE.self, REMOVE4args(target: name), on: directory)
          }
        }
        return access(cluster.exportPath + "/small", F_OK) != 0
      }
      await first.kill()
      let second = try await cluster.mds.start()
      try await node.inside {
        let client = try RawClient(RawConnection(to: node.address), parameters: holder)
        var reclaim = client.opening("")
        reclaim.claim = .previous(.OPEN_DELEGATE_NONE)
        try client.perform(OPEN.self, reclaim, on: handle)
        try client.completeReclaims()
      }
      try await eventually("the grace period is over") {
        second.log.contains(/(?s)grace period begins.*grace period is over/)
      }
      let read = try await node.inside {
        let client = try RawClient(to: node.address, owner: "reader")
        return try Self.send(.read(0), on: handle, as: user, by: client).status
      }
      #expect(read == .NFS4_OK)
      let hidden = cluster.exportPath + "/.p2pnfs-removed"
      #expect(try FileManager.default.contentsOfDirectory(atPath: hidden).count == 1)
      #expect(peer.isRunning && second.isRunning)
    }

    @Test("a cold peer serves a mount that keeps all slots busy with random READs")
    func coldLoad() async throws {
      let cluster = try await Cluster.create()
      let node = cluster.peerNode
      let file = cluster.exportPath + "/random"
      _ = try await node.run(["dd", "if=/dev/urandom", "of=\(file)", "bs=1M", "count=256"])
      try await Task.sleep(for: Cluster.settlingTime)
      _ = try await cluster.mds.start { $0.serveMetadata() }
      let peer = try await cluster.peer.start()
      let process = peer.pid
      _ = try await node.run([
        Daemon.program("p2pnfs-bench"), "read", node.address, "/env/random", "--copy", file,
        "--seconds", "3", "--connections", "4", "--slots", "16", "--access", "random",
      ])
      #expect(peer.pid == process)
    }

    @Test(
      "a peer gives every user the MDS's replies, and refuses mounts from other nodes",
      .needs("python3"))
    func sameReplies() async throws {
      let cluster = try await Cluster.create()
      _ = try await cluster.mdsNode.run(["python3", "-c", Self.treeScript, cluster.exportPath])
      let onlyStranger = "{squash: none, clients: \(cluster.stranger.address)/32}"
      let mds = try await cluster.mds.start {
        $0.exports = (Array(Self.exports) + [("other", onlyStranger)]).map { name, options in
          Export(
            path: cluster.exportPath, pseudo: "/" + name, servesMetadata: true, overrides: [options]
          )
        }
      }
      let peer = try await cluster.peer.start()
      let roots = try await cluster.stranger.inside {
        try (Self.exports.keys.sorted() + ["other"]).map { try Self.root(of: $0, cluster) }
      }
      // The MDS distributes a directory once it has been unchanged for two seconds.
      try await eventually("the peer has loaded a directory object", within: .seconds(30)) {
        try await cluster.peerNode.inside {
          let client = try RawClient(to: cluster.peerNode.address)
          _ = try Self.send(.readdir, on: roots[0], as: RawClient.root, by: client)
        }
        return try await peer.metric(#"mount_objects_loaded_total{kind="directory"}"#) > 0
      }
      try await cluster.peerNode.inside { try Self.compare(cluster, starting: roots) }
      // If the peer had forwarded everything, the MDS would have been compared with itself.
      #expect(try await peer.metric(#"mount_objects_loaded_total{kind="directory"}"#) > 4)
      #expect(try await peer.readBytes() > 0)
      let served = try await peer.metric("mount_calls_total")
      let forwarded = try await peer.metric("mount_forwarded_calls_total")
      let began = ContinuousClock.now
      try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.peerNode.address, owner: "far")
        for root in roots {
          let reply = try Self.send(.getattr, on: root, as: RawClient.root, by: client)
          #expect(reply.status == .NFS4ERR_ACCESS)
        }
        let pseudoRoot = try client.compound {
          $0.append(PUTROOTFH.self, Void4())
          $0.append(GETATTR.self, GETATTR4args(attrRequest: Self.attributes))
        }
        let handle = try nfsStatus { try client.lookup("", in: roots[0]) }
        #expect([pseudoRoot.status, handle] == [.NFS4ERR_ACCESS, .NFS4ERR_ACCESS])
      }
      // The MDS was asked about the address at most once a second, and no call was served.
      #expect(try await peer.metric("mount_refused_calls_total") == Double(roots.count + 2))
      let questions = try await peer.metric("mount_forwarded_calls_total") - forwarded
      #expect(questions <= 1 + Double((ContinuousClock.now - began).components.seconds))
      #expect(try await peer.metric("mount_calls_total") == served)
      #expect(mds.isRunning && peer.isRunning)
    }
  }
}

extension SplitMix64 {
  fileprivate mutating func pick<Element>(_ elements: [Element]) -> Element {
    elements[Int.random(in: elements.indices, using: &self)]
  }
}
