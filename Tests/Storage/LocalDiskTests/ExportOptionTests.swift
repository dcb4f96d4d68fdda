import Glibc
import NFSv4
import Testing

@testable import Accounts
@testable import Exports
@testable import Linux
@testable import LocalDisk
@testable import TestTree

@Suite struct ExportOptionTests {
  private let fixture: TreeFixture

  init() throws {
    fixture = try TreeFixture()
    try fixture.file("export/file", "content", mode: 0o666)
  }

  @Test("a secure export refuses an unprivileged caller by name and by handle; others serve it")
  func secure() throws {
    var insecure = ExportDefinition(path: fixture.export, pseudo: "/insecure", squash: .none)
    insecure.clients[0].isSecure = false
    let tree = try fixture.tree([
      ExportDefinition(path: fixture.export, pseudo: "/secure", squash: .none), insecure,
    ])
    var user = rootCaller
    user.isPrivileged = false
    let handle = try tree.walk("secure/file").handle
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.walk("secure", for: user) }
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.object(handle, for: user) }
    #expect(try tree.cachedObject(handle, for: user) == nil)
    tree.cache.forget(handle)
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.object(handle, for: user) }
    #expect(try tree.content(tree.walk("insecure/file", for: user), for: user) == "content")
    #expect(tree.problems.counts["client_mount_options"] == 3)
  }

  @Test("a client in a read-only range can change nothing in a writable export")
  func readOnlyRange() throws {
    var export = ExportDefinition(
      path: fixture.export, pseudo: "/", squash: .none, isWritable: true)
    export.clients.append(.init())
    export.match = { [all = export.clients] in .known([all[$0 == rootCaller.address ? 0 : 1]]) }
    let tree = try fixture.tree([export])
    var reader = rootCaller
    reader.address = [10, 0, 0, 1]
    let root = try tree.root()
    let file = try tree.walk("file")
    let modify = Access4.MODIFY.rawValue
    #expect(try tree.access(to: file, wanted: modify, for: reader) == 0)
    #expect(try tree.access(to: file, wanted: modify, for: rootCaller) == modify)
    #expect(throws: Nfsstat4.NFS4ERR_ROFS) {
      try tree.open(file, access: .write, ownerOverride: true, for: reader)
    }
    #expect(throws: Nfsstat4.NFS4ERR_ROFS) {
      try tree.mutator.remove(bytes("file"), in: root, expecting: .object(file.handle), for: reader)
    }
    let change = tree.writer.setAttributes(modeOnly(0o600), of: file, through: nil, for: reader)
    #expect(change.status == .NFS4ERR_ROFS)
    #expect(try tree.content(file, for: reader) == "content")
  }

  @Test("manage_gids replaces the groups, squashes group 0, and delays if the lookup fails")
  func manageGroups() throws {
    var definition = ExportDefinition(path: fixture.export, pseudo: "/", anonymousGID: 78)
    definition.managesGroups = true
    let export = try #require(try fixture.tree([definition]).registry.exports.first)
    var limits = NameCache<UInt32, [UInt32]>.Limits()
    limits.wait = .seconds(60)
    let problems = try fixture.tree().problems
    let groups = NameCache(
      limits: limits, problems: problems, failure: .groupLookupFailed, subject: { "\($0)" },
      lookup: { $0 == 1000 ? [0, 5] : nil })
    let accounts = NameService(problems: problems, keytab: nil, groups: groups)
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) {
      try export.identity(of: bob, on: export.rootMount, accounts: accounts)
    }
    let identity = try export.identity(of: alice, on: export.rootMount, accounts: accounts)
    #expect(identity == CallerIdentity(uid: 1000, gid: 1000, groups: [78, 5]))
  }
}
