import Foundation
import NFSv4
import NIOCore
import TestSupport
import Testing
import VFS

@testable import Exports
@testable import Filer
@testable import LocalDisk
@testable import ScriptedFilers
@testable import TestTree

/// An MDS's `ExportTree` with one writable export, which is named by paths below it.
final class BackendFixture {
  /// Nil for a local directory.
  let filer: (any ScriptedFiler)?
  /// It takes effect at the next start.
  var definition: ExportDefinition
  private let local: TreeFixture
  private var running: ExportTree?

  init(_ filer: (any ScriptedFiler)?) throws {
    self.filer = filer
    local = try TreeFixture()
    chmod(local.export, 0o777)
    definition = ExportDefinition(
      path: local.export, pseudo: "/data", squash: .none, isWritable: true)
    guard let filer else { return }
    let address = FilerAddress(
      host: "127.0.0.1", path: "/a/b/c", version: filer is ScriptedNFSv3Filer ? .v3 : nil,
      port: filer.port)
    definition.filer = address
    definition.path = address.description
    // The MDS would otherwise call port 2049 to learn that.
    definition.filerMayDelegate = false
  }

  var v3: ScriptedNFSv3Filer? { filer as? ScriptedNFSv3Filer }
  var v4: ScriptedNFSv4Filer? { filer as? ScriptedNFSv4Filer }

  // MARK: The MDS

  /// The tree, which starts at its first use.
  var tree: ExportTree {
    get throws {
      if let running { return running }
      let disk = try local.tree([definition])
      let filers = FilerBackend(
        disk.catalog, accounts: disk.accounts, environment: v3?.environment ?? .standard)
      let tree = ExportTree(disk.catalog, backends: [disk, filers], owners: disk.accounts)
      running = tree
      try waitUntil("the export has started") {
        if !tree.exports.isEmpty { return true }
        tree.startWaitingExports {}
        return false
      }
      return tree
    }
  }

  /// Stops the MDS, and keeps its state for the next start.
  func stop() { running.take()?.disconnect() }

  /// Ends the MDS's grace period, and starts its work in the background.
  func maintain() throws {
    try tree.disk.removedFiles.settle()
    try tree.maintain(mayReclaim: false)
  }

  /// The names of the kinds of problem that the MDS has reported.
  var problems: Set<String> { get throws { Set(try tree.problems.counts.keys) } }

  /// Waits for work in the background, for up to two minutes.
  func waitUntil(_ claim: Comment, _ isReached: () throws -> Bool) throws {
    let end = ContinuousClock.now + .seconds(120)
    while try !isReached() {
      try #require(ContinuousClock.now < end, claim)
      usleep(5000)
    }
  }

  // MARK: Direct access to the storage

  /// Creates or overwrites a file in the exported directory without the MDS.
  func place(_ name: String, _ content: String, mode: UInt32 = 0o666) throws {
    guard let filer else { return try local.file("export/" + name, content, mode: mode) }
    filer.withTree { tree in
      guard let index = tree.index(of: name) else {
        tree.add(name, .init(data: bytes(content), mode: mode, uid: geteuid(), gid: getegid()))
        return tree.change(ScriptedTree.root) { _ in }
      }
      tree.change(index) { ($0.content, $0.mode) = (bytes(content), mode) }
    }
  }

  /// Returns the contents of a file as the storage has them; nil if it does not exist.
  func stored(_ path: String) -> String? {
    guard let filer else { return local.content(path) }
    return filer.withTree { tree in tree.index(of: path).map { text(tree.nodes[$0].content) } }
  }

  /// The names in the exported directory, including those that the MDS has hidden.
  var storedNames: Set<String> {
    if let filer {
      return Set(filer.withTree { $0.nodes[ScriptedTree.root].entries.map { text($0.name) } })
    }
    let names = ["", "/.p2pnfs-removed"].flatMap {
      (try? FileManager.default.contentsOfDirectory(atPath: local.export + $0)) ?? []
    }
    return Set(names).subtracting([".p2pnfs-removed"])
  }

  // MARK: Calls

  var namespace: any NamespaceMutation<ExportedObject, ExportedFile> {
    get throws { try tree.capabilities.namespace }
  }

  var writing: any FileWriting<ExportedObject, ExportedFile> {
    get throws { try tree.capabilities.writing }
  }

  var locking: any ByteRangeLocking<ExportedObject, ExportedFile> {
    get throws { try tree.capabilities.locking }
  }

  func walk(_ path: String, as caller: Caller = rootCaller) throws -> ExportedObject {
    try ("data/" + path).split(separator: "/").reduce(tree.root()) {
      try tree.lookup(Array($1.utf8), in: $0, for: caller)
    }
  }

  private func split(_ path: String, _ caller: Caller) throws -> ([UInt8], ExportedObject) {
    let names = path.split(separator: "/")
    return try (
      bytes(String(names.last ?? "")), walk(names.dropLast().joined(separator: "/"), as: caller)
    )
  }

  @discardableResult
  func create(
    _ path: String, _ content: String = "", mode: UInt32 = 0o644, how: CreateMode = .guarded,
    as caller: Caller = rootCaller
  ) throws -> CreateResult<ExportedObject, ExportedFile> {
    let (name, directory) = try split(path, caller)
    let new = try namespace.create(
      name, in: directory, how, attributes: modeOnly(mode), access: [.read, .write], for: caller)
    if let file = new.file, !content.isEmpty { try write(content, to: file) }
    return new
  }

  @discardableResult
  func make(
    _ path: String, _ type: Createtype4 = .dir, mode: UInt32 = 0o755,
    as caller: Caller = rootCaller
  ) throws -> ExportedObject {
    let (name, directory) = try split(path, caller)
    return try namespace.makeNode(
      type, named: name, in: directory, attributes: modeOnly(mode), for: caller
    ).object
  }

  func link(_ source: String, as path: String) throws {
    let (name, directory) = try split(path, rootCaller)
    _ = try namespace.link(walk(source), as: name, in: directory, for: rootCaller)
  }

  func remove(_ path: String, as caller: Caller = rootCaller) throws {
    let (name, directory) = try split(path, caller)
    _ = try namespace.remove(name, in: directory, expecting: .anything, for: caller)
  }

  func rename(_ path: String, to newPath: String) throws {
    let (source, target) = try (split(path, rootCaller), split(newPath, rootCaller))
    _ = try namespace.rename(
      source.0, in: source.1, to: target.0, in: target.1, expecting: .anything,
      replacing: .anything, for: rootCaller)
  }

  /// Lists a directory with one READDIR for every three entries.
  func list(_ path: String = "", as caller: Caller = rootCaller) throws -> [DirectoryEntry] {
    let directory = try walk(path, as: caller)
    let mask = Bitmap4(attributes: [FATTR4.TYPE, FATTR4.SIZE, FATTR4.RDATTR_ERROR])
    var entries: [DirectoryEntry] = []
    var isEnd = false
    while !isEnd, entries.count < 1000 {
      let limit = entries.count + 3
      isEnd = try tree.readDirectory(
        directory, after: entries.last?.cookie ?? 0, mask: mask, for: caller
      ) { entry in
        guard entries.count < limit else { return false }
        entries.append(entry)
        return true
      }
    }
    return entries
  }

  func names(in path: String = "", as caller: Caller = rootCaller) throws -> [String] {
    try list(path, as: caller).map { text($0.name) }.sorted()
  }

  func attributes(_ path: String) throws -> FileAttributes {
    let mask = Bitmap4(attributes: [
      FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FSID, FATTR4.FILEID, FATTR4.MODE,
      FATTR4.NUMLINKS, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.TIME_MODIFY,
    ])
    return try tree.attributes(of: walk(path), mask: mask)
  }

  func set(_ path: String, as caller: Caller = rootCaller, _ new: (inout FileAttributes) -> Void)
    throws
  {
    let result = try writing.setAttributes(
      attributesWith(new), of: walk(path, as: caller), through: nil, for: caller)
    guard result.status == .NFS4_OK else { throw result.status }
    #expect(result.set == attributesWith(new).present)
  }

  func open(_ path: String, _ access: FileAccess = [.read, .write], as caller: Caller = rootCaller)
    throws -> ExportedFile
  {
    try tree.open(walk(path, as: caller), access: access, ownerOverride: false, for: caller)
  }

  func read(_ file: ExportedFile, at offset: UInt64 = 0, count: Int = 1 << 20) throws -> String {
    let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: count, alignment: 1)
    defer { buffer.deallocate() }
    return text(Array(buffer.prefix(try tree.read(file, at: offset, into: buffer))))
  }

  func read(_ path: String, as caller: Caller = rootCaller) throws -> String {
    try read(open(path, .read, as: caller))
  }

  func write(_ content: String, to file: ExportedFile, at offset: UInt64 = 0) throws {
    let count = try bytes(content).withUnsafeBytes {
      try writing.write(file, at: offset, $0, stability: .UNSTABLE4).count
    }
    #expect(count == content.utf8.count)
  }

  /// Reads a whole file as the MDS does for a peer.
  func readForPeer(_ object: ExportedObject, _ version: ContentVersion) throws -> String {
    let (contents, failure) = try tree.shared.read([(object, version, 0..<version.size)]) {
      ByteBufferAllocator().buffer(capacity: $0)
    }
    if let failure { throw failure }
    return contents.map { String(buffer: $0) }.joined()
  }

  func permissionClass(_ path: String) throws -> PermissionClass {
    try #require(try tree.shared.names(of: walk(path)) { nil }.first).permissionClass
  }
}

func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

/// Returns the status that `body` throws; nil for any other error.
func status<Value>(_ body: () throws -> Value) -> Nfsstat4? {
  do { _ = try body() } catch { return error as? Nfsstat4 }
  return .NFS4_OK
}

/// About 200 kB in which no part repeats.
let longText = (0..<35_000).map { "\($0) " }.joined()
