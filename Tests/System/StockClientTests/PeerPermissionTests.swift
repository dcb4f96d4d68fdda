import Foundation
import Glibc
import Lab
import LabTraits
import Testing

extension StockClients {
  /// A writable export of group directories, mounted through the node's peer and, for comparison,
  /// without it.
  @Suite(
    "Permissions on peers", .serialized, .timeLimit(.minutes(4)),
    .needsOtherUsers,
    SharedCluster(
      fileCount: 5, byteCount: 100_000, isWritable: true, squash: .none,
      files: ["small": 100, "large": 400_000].flatMap { name, size in
        ["group", "owner", "search", "list", "acl", "group/open"].map {
          MadeFile(path: "projects/\($0)/\(name)", byteCount: size)
        }
      }, sharesAddresses: true, prepare: { $0.mds.prefix = ["unshare", "--mount"] }))
  struct PeerPermissionTests {
    private static let groups = (1...20).map { UInt32(5000 + $0) }
    private static let member = Guest.User(uid: 1234, gid: 1234, groups: groups)
    /// The member, the owner, a user in an ACL, one who only claims the group, and squashed root.
    private static let users = [
      member, Guest.User(uid: 4000, gid: 4000), Guest.User(uid: 4322, gid: 4322),
      Guest.User(uid: 1235, gid: 1235, groups: [5020]), Guest.User(uid: 0, gid: 0),
    ]
    private static let look = """
      for d in group owner search list acl group/open; do
        ls -ln $d; md5sum $d/small $d/large; cat $d/missing
        for t in r w x; do for f in $d $d/small; do test -$t $f && echo $t $f; done; done
      done 2>&1; true
      """

    private func prepare() async throws -> (StockCluster, Guest) {
      let cluster = try SharedCluster.get()
      let guest = cluster.guests[0]
      if try await guest.hasMounted("/mnt/peer", from: guest.node) { return (cluster, guest) }
      // The ACL is user::rwx, user:4322:r-x, group::---, mask::r-x, other::---.
      try await cluster.onHost(
        """
        chown -R 4000:5020 . && chmod 2770 group && chmod 660 group/small group/large &&
        chmod 700 owner && chmod 711 search && chmod 744 list && python3 -c "import os, struct
        acl = struct.pack('<11i', 2, 0x70001, -1, 0x50002, 4322, 4, -1, 0x50010, -1, 0x20, -1)
        for path in 'acl', 'acl/small': os.setxattr(path, 'system.posix_acl_access', acl)"
        """, in: "projects")
      try await cluster.setGroupsOfMember(Self.groups)
      var export = Export(
        path: cluster.exportPath + "/projects", pseudo: "/projects", isWritable: true,
        servesMetadata: true, overrides: ["manage_gids: true"])
      export.servesPrivate = true
      try await cluster.mds.apply { [export] in $0.exports.insert(export, at: 0) }
      try await cluster.peer(0)
      let mds = cluster.mds.node.address
      let options = "vers=4.2,actimeo=0"
      try await guest.mountFromPeer(mds, path: "/projects", at: "/mnt/peer", options: options)
      try await guest.mount(mds, path: "/.direct/projects", at: "/mnt/plain", options: options)
      return (cluster, guest)
    }

    /// Waits until the peer answers a command of the member by itself.
    private func distribute(_ command: String, _ cluster: StockCluster) async throws {
      let peer = try await cluster.peer(0)
      let metric = "p2pnfs_mount_forwarded_calls_total"
      try await eventually("the peer relays nothing", within: .seconds(60)) {
        try await cluster.guests[0].dropCaches()
        let before = try await peer.metric(metric)
        try await cluster.guests[0].check("cd /mnt/peer; \(command)", as: Self.member)
        return try await peer.metric(metric) == before
      }
    }

    @Test("each user gets the same results as without the peer, also after the other users")
    func sameResults() async throws {
      let (cluster, guest) = try await prepare()
      try await distribute("ls -ln group group/open; cat group/large group/open/*", cluster)
      var outputs: Set<String> = []
      for user in Self.users + Self.users.reversed() {
        let expected = try await guest.check("cd /mnt/plain; \(Self.look)", as: user)
        let seen = try await guest.check("cd /mnt/peer; \(Self.look)", as: user)
        #expect(difference(seen, expected) == nil, "user \(user.uid)")
        outputs.insert(expected)
      }
      // The claimant and root have the same rights.
      #expect(outputs.count == Self.users.count - 1)
    }

    @Test("a user who has left the group loses access")
    func leavesGroup() async throws {
      let (cluster, guest) = try await prepare()
      try await distribute("cat group/small", cluster)
      try await cluster.setGroupsOfMember([])
      // The reload discards the groups that the MDS has cached.
      try await cluster.mds.apply { _ in }
      try await eventually("the peer's verdict has ended", within: .seconds(90)) {
        try await Task.sleep(for: .seconds(1))
        try await guest.dropCaches()
        return try await guest.run("cat /mnt/peer/group/small", as: Self.member).status != 0
      }
    }
  }
}
