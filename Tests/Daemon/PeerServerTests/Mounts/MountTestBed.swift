import Foundation
import InProcessCluster
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import Support
import TestSupport

/// One directory, exported as /rw and, with `serve.metadata`, as /env. One client mounts /env from
/// the peer, and another uses both exports at the MDS, which is plain NFS.
final class MountTestBed {
  /// What each request returned: a status, or a description of the results.
  typealias View = [String: String]

  private struct Failure: Error {
    let text: String
  }

  private static let owner = AuthsysParms(uid: geteuid(), gid: getegid()).credential
  private static let users = [
    "owner": owner, "other": AuthsysParms(uid: 4321, gid: 4321).credential,
  ]
  private static let attributes = Bitmap4(attributes: [
    FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FILEID, FATTR4.MODE, FATTR4.NUMLINKS,
  ])

  let cluster: InProcessCluster
  private(set) var mounted: RawClient
  private(set) var plain: RawClient
  /// Makes the contents of each write unique.
  private var writeCount: UInt8 = 0

  static func with(_ body: (MountTestBed) throws -> Void) async throws {
    var configuration = InProcessCluster.Configuration()
    configuration.exports = [
      ("rw", "data", "access: rw"), ("env", "data", "serve: {metadata: true}"),
    ]
    try await InProcessCluster.with(configuration) { try body(MountTestBed($0)) }
  }

  private init(_ cluster: InProcessCluster) throws {
    self.cluster = cluster
    (mounted, plain) = try (Self.connect(to: cluster.peers[0]), Self.connect(to: cluster.mds))
  }

  private static func connect(to node: InProcessNode) throws -> RawClient {
    try RawClient(
      RawConnection(to: node.address, port: UInt16(node.port), fromReservedPort: false),
      owner: "client")
  }

  func restartPeer() throws {
    try cluster.peers[0].restart()
    mounted = try Self.connect(to: cluster.peers[0])
  }

  func restartMDS() throws {
    try cluster.mds.restart()
    (mounted, plain) = try (Self.connect(to: cluster.peers[0]), Self.connect(to: cluster.mds))
  }

  /// Repeats requests as a client would, and returns their result or their final status.
  @discardableResult
  private func outcome(of requests: () throws -> String) throws -> String {
    var result = ""
    try cluster.wait(for: "a final reply") {
      let status = try nfsStatus { result = try requests() }
      if status != .NFS4_OK { result = "\(status)" }
      return status != .NFS4ERR_DELAY && status != .NFS4ERR_GRACE
    }
    return result
  }

  // MARK: Changes

  private func path(_ directory: Int, _ name: String = "") -> String {
    "\(cluster.directory.path)/data/\(directory)/\(name)"
  }

  private func contents(_ byteCount: Int) -> [UInt8] {
    writeCount &+= 1
    return Array(repeating: writeCount, count: byteCount)
  }

  func changeOnServer(_ change: MountHistory.Change, in directory: Int) {
    if mkdir(path(directory), 0o755) == 0 { chmod(path(directory), 0o755) }
    switch change {
    case .write(let name, let byteCount):
      let file = open(path(directory, name), O_WRONLY | O_CREAT | O_CLOEXEC, 0o644)
      write(file, contents(byteCount), byteCount)
      close(file)
    case .remove(let name): unlink(path(directory, name))
    case .rename(let name, let new): rename(path(directory, name), path(directory, new))
    case .link(let name, let new): link(path(directory, name), path(directory, new))
    case .chmod(let name, let mode): chmod(path(directory, name), mode)
    }
  }

  func changeThroughNFS(_ change: MountHistory.Change, in directory: Int) throws {
    plain.credential = Self.owner
    let parent = try plain.lookup("rw/\(directory)")
    func run<Op: NfsOperation>(_: Op.Type, _ arguments: Op.Arguments, saved: NfsFh4) throws {
      var results = try plain.compound {
        $0.append(PUTFH.self, PUTFH4args(object: saved))
        $0.append(SAVEFH.self, Void4())
        $0.append(PUTFH.self, PUTFH4args(object: parent))
        $0.append(Op.self, arguments)
      }
      _ = try (results.next(PUTFH.self), results.next(SAVEFH.self), results.next(PUTFH.self))
      _ = try results.next(Op.self)
    }
    func fattr(mode: UInt32) -> Fattr4 {
      var attributes = FileAttributes()
      attributes.mode = mode
      return Fattr4(attributes)
    }
    let status = try outcome {
      switch change {
      case .write(let name, let byteCount):
        var open = plain.opening(name, access: OPEN4.SHARE_ACCESS_WRITE)
        open.openhow = .create(.unchecked(fattr(mode: 0o644)))
        let stateid = try plain.perform(OPEN.self, open, on: parent).stateid
        let file = (try plain.lookup(name, in: parent), stateid)
        try plain.write(file, contents(byteCount))
        try plain.close(file)
      case .remove(let name):
        try plain.perform(REMOVE.self, REMOVE4args(target: Array(name.utf8)), on: parent)
      case .rename(let name, let new):
        let names = RENAME4args(oldname: Array(name.utf8), newname: Array(new.utf8))
        try run(RENAME.self, names, saved: parent)
      case .link(let name, let new):
        try run(
          LINK.self, LINK4args(newname: Array(new.utf8)), saved: plain.lookup(name, in: parent))
      case .chmod(let name, let mode):
        let arguments = SETATTR4args(stateid: .anonymous, objAttributes: fattr(mode: mode))
        try plain.perform(SETATTR.self, arguments, on: plain.lookup(name, in: parent))
      }
      return ""
    }
    guard ["", "NFS4ERR_NOENT", "NFS4ERR_EXIST"].contains(status) else {
      throw Failure(text: "\(change) failed with \(status)")
    }
  }

  // MARK: Reads

  func handle(of directory: Int) throws -> NfsFh4 { try plain.lookup(".direct/env/\(directory)") }

  /// Waits until the peer replies from a directory's object, if the directory can have one.
  /// Otherwise a test would compare the MDS with itself.
  func distribute(_ directory: Int) throws {
    let handle = try handle(of: directory)
    let mode = try plain.attributes(FATTR4.MODE, of: handle).mode ?? 0
    guard mode & 0o555 == 0o555 else { return }
    try cluster.wait(for: "the peer to list directory \(directory) by itself") {
      let before = try cluster.peers[0].counter("mount_forwarded_calls")
      try outcome { try list(handle, by: mounted) }
      return try cluster.peers[0].counter("mount_forwarded_calls") == before
    }
  }

  private func list(_ directory: NfsFh4, by client: RawClient) throws -> String {
    let arguments = READDIR4args(
      cookie: 0, cookieverf: 0, dircount: 0, maxcount: 8192,
      attrRequest: Bitmap4(attributes: [FATTR4.FILEID]))
    return try client.perform(READDIR.self, arguments, on: directory).entries
      .map { String(decoding: $0.name, as: UTF8.self) }.sorted().joined(separator: " ")
  }

  private func stat(_ name: String, in directory: NfsFh4, by client: RawClient) throws -> String {
    var results = try client.compound {
      $0.append(PUTFH.self, PUTFH4args(object: directory))
      $0.append(LOOKUP.self, LOOKUP4args(objname: Array(name.utf8)))
      $0.append(GETATTR.self, GETATTR4args(attrRequest: Self.attributes))
    }
    _ = try (results.next(PUTFH.self), results.next(LOOKUP.self))
    let found = try FileAttributes(decoding: results.next(GETATTR.self).objAttributes)
    return "inode \(found.fileid ?? 0), change \(found.change ?? 0), size \(found.size ?? 0), "
      + "mode \(String(found.mode ?? 0, radix: 8)), links \(found.numlinks ?? 0)"
  }

  private func read(_ name: String, in directory: NfsFh4, by client: RawClient) throws -> String {
    let stateid = try client.perform(OPEN.self, client.opening(name), on: directory).stateid
    let file = try client.lookup(name, in: directory)
    defer { try? client.close((file, stateid)) }
    var bytes = ByteBuffer()
    let arguments = READ4args(stateid: stateid, offset: 0, count: 1 << 19)
    for part in try client.perform(READ.self, arguments, on: file).data {
      bytes.writeImmutableBuffer(part)
    }
    return "\(bytes.readableBytes) bytes with hash \(FileID(hashing: bytes).high)"
  }

  /// Lists a directory and looks up every name, as its owner and as another user.
  /// - Parameter reads: whether to check access to the files and read them too.
  func view(of directory: NfsFh4, by client: RawClient, reads: Bool = true) throws -> View {
    var view = View()
    for (user, credential) in Self.users {
      client.credential = credential
      for name in MountHistory.names {
        view["stat \(name) as \(user)"] = try outcome { try stat(name, in: directory, by: client) }
      }
      view["list as \(user)"] = try outcome { try list(directory, by: client) }
      for name in MountHistory.names where reads {
        view["access \(name) as \(user)"] = try outcome {
          let (file, all) = (try client.lookup(name, in: directory), Access4(rawValue: 0x3f))
          return "\(try client.perform(ACCESS.self, ACCESS4args(access: all), on: file).access)"
        }
        view["read \(name) as \(user)"] = try outcome { try read(name, in: directory, by: client) }
      }
    }
    return view
  }
}
