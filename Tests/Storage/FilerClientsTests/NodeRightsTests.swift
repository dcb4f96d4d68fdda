import NFSv4
import NIOCore
import ONCRPC
import Support
import Testing
import VFS

@testable import FilerClients

/// Checks the inference against a model of exports(5), for all options and many small trees.
@Suite struct NodeRightsTests {
  private static let entries = ClientOptions.Access.allCases.flatMap { access in
    ClientOptions.Squash.allCases.map { entry(access, $0) }
  }

  private static func entry(_ access: ClientOptions.Access, _ squash: ClientOptions.Squash)
    -> ClientOptions
  {
    var options = ClientOptions()
    (options.access, options.squash) = (access, squash)
    return options
  }

  private static let objects = [(0, 0), (0, 50), (1000, 1000), (1001, 50)].flatMap { uid, gid in
    [0o755, 0o750, 0o700, 0o770, 0o777].map {
      directory(mode: $0, uid: UInt32(uid), gid: UInt32(gid))
    }
  }

  private static func directory(mode: UInt32, uid: UInt32, gid: UInt32) -> Witness {
    var found = FileAttributes()
    (found.type, found.mode, found.owner, found.ownerGroup) = (.NF4DIR, mode, .id(uid), .id(gid))
    return Witness(NfsFh4(ByteBuffer(string: "\(mode) \(uid) \(gid)")), found)
  }

  /// The replies to a host whose calls pass through some lists of options, one after the other.
  private func replies(_ object: Witness, through entries: ClientOptions...) -> Witness.Replies {
    Witness.Caller.allCases.map { caller in
      var user = object.credential(of: caller)
      for entry in entries where entry.squash == .all || entry.squash == .root && user.uid == 0 {
        user = AuthsysParms(uid: 65534, gid: 65534)
      }
      let shift: UInt32 = user.uid == object.uid ? 6 : user.gid == object.gid ? 3 : 0
      let bits = user.uid == 0 ? 7 : object.mode >> shift
      let mayWrite = bits & 3 == 3 && entries.allSatisfy { $0.access == .readWrite }
      return (bits & 4 != 0 ? Access4.READ.rawValue : 0) | (mayWrite ? Access4.MODIFY.rawValue : 0)
    }
  }

  private func update(
    _ rights: inout NodeRights, by tree: [Witness], node: ClientOptions, mds: ClientOptions
  ) {
    rights.update(
      with: tree.map { object in
        var witness = object
        witness.replies = replies(object, through: mds)
        return (witness, replies(object, through: node))
      }, isReadOnly: false)
  }

  @Test("the MDS allows no more than the filer, and as much if the node is adopted")
  func model() throws {
    for (first, second) in Self.objects.flatMap({ first in Self.objects.map { (first, $0) } }) {
      for (mds, node) in Self.entries.flatMap({ mds in Self.entries.map { (mds, $0) } }) {
        var rights = NodeRights()
        update(&rights, by: [first, second], node: node, mds: mds)
        let granted = try #require(rights.options)
        for object in [first, second] {
          let (direct, relayed) = (
            replies(object, through: node), replies(object, through: granted, mds)
          )
          let isWider = zip(relayed, direct).contains { $0 & ~$1 != 0 }
          if isWider || rights.difference == nil && relayed != direct {
            Issue.record("\(node) under \(mds) gets \(rights) from \(first) and \(second)")
            return
          }
        }
      }
    }
  }

  @Test("a right that the witnesses no longer show becomes an open question")
  func withdrawal() {
    let (tree, mds) = ([Self.directory(mode: 0o755, uid: 7, gid: 7)], Self.entry(.readWrite, .root))
    var rights = NodeRights()
    update(&rights, by: tree, node: Self.entry(.readWrite, .root), mds: mds)
    #expect(rights.keepsUsers == true)
    update(&rights, by: tree, node: Self.entry(.readOnly, .all), mds: mds)
    #expect(rights.options?.access == .readOnly && rights.openQuestions.contains(.userReads))
  }

  @Test("a squashed root does not make an export read-only, and stays squashed at the MDS")
  func squashedRoot() {
    let (squashed, trusted) = (Self.entry(.readWrite, .root), Self.entry(.readWrite, .none))
    var rights = NodeRights()
    update(&rights, by: [Self.directory(mode: 0o755, uid: 0, gid: 0)], node: squashed, mds: trusted)
    #expect(rights.options == squashed)
    update(&rights, by: Self.objects, node: squashed, mds: squashed)
    #expect(rights.options == squashed)
  }

  @Test("a node gets nothing if the filer maps the MDS's users to the owner of a private file")
  func mappedMDS() {
    var witness = Self.directory(mode: 0o700, uid: 7, gid: 7)
    witness.replies = Witness.Caller.allCases.map { _ in Witness.rights.rawValue }
    var rights = NodeRights()
    let own = replies(witness, through: Self.entry(.readOnly, .root))
    rights.update(with: [(witness, own)], isReadOnly: true)
    #expect(rights.options == nil && rights.difference?.contains("MDS's users") == true)
  }

  @Test("nested exports get the least of their rights")
  func nesting() {
    let (outer, inner) = (NodeRights(mayWrite: true, keepsRoot: true), NodeRights(mayWrite: false))
    #expect(outer.common(with: inner) == NodeRights(mayWrite: false, keepsRoot: true))
    #expect(outer.exceeds(outer.common(with: inner)) && outer.common(with: .refused).options == nil)
  }
}
