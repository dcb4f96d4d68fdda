import CLinux
import Foundation
import Glibc
import Logging
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import TestSupport
import Testing
import VFS

@testable import Exports
@testable import Linux
@testable import LocalDisk

/// Whether this process can chown files and act as other users. It cannot in a user namespace that
/// maps only a few users.
let isRoot: Bool = if case .switching = CallerMode.probe() { true } else { false }

/// A temporary directory that contains an export and the tree's state directory.
final class TreeFixture: Sendable {
  private let temporary = TemporaryDirectory()
  private let mounted: TestMount?
  var base: String { temporary.path }
  var export: String { base + "/export" }
  var state: String { base + "/state" }

  /// - Parameter kind: the file system of the export.
  init(on kind: FileSystemKind = .local) throws {
    let base = temporary.path
    guard mkdir(base + "/export", 0o755) == 0 else { throw Errno(errno) }
    mounted = kind == .local ? nil : TestMount(kind, on: base + "/export")
    if kind != .local, mounted == nil { throw Errno(ENODEV) }
    chmod(base + "/export", 0o755)
  }

  deinit { mounted?.unmount() }

  func path(_ name: String) -> String { base + "/" + name }

  func directory(_ name: String, mode: mode_t = 0o755) throws {
    guard mkdir(path(name), mode) == 0, chmod(path(name), mode) == 0 else { throw Errno(errno) }
  }

  func file(
    _ name: String, _ content: String = "", mode: mode_t = 0o644, uid: uid_t = 0, gid: gid_t = 0
  ) throws {
    let descriptor = open(path(name), O_CREAT | O_WRONLY | O_TRUNC, 0o600)
    guard descriptor >= 0 else { throw Errno(errno) }
    defer { close(descriptor) }
    guard write(descriptor, content, content.utf8.count) == content.utf8.count else {
      throw Errno(errno)
    }
    if isRoot { fchown(descriptor, uid, gid) }
    fchmod(descriptor, mode)
  }

  /// Returns a tree with one writable export.
  /// - Parameter isInGrace: whether clients may still reclaim files that a previous tree had open.
  func writable(
    _ mode: Mode = .native, squash: ExportDefinition.Squash = .none, isInGrace: Bool = false
  ) throws(StorageError) -> PosixTree {
    let tree = try tree(
      [
        ExportDefinition(
          path: export, pseudo: "/", squash: squash, isWritable: true, anonymousUID: 77,
          anonymousGID: 78)
      ], mode.options)
    if !isInGrace { tree.removedFiles.settle() }
    return tree
  }

  /// Returns the lstat(2) result for a file in the export.
  func status(_ name: String) -> stat {
    var status = stat()
    return lstat(path("export/" + name), &status) == 0 ? status : stat()
  }

  func exists(_ name: String) -> Bool { status(name).st_mode != 0 }

  /// Returns a file's content as a local process sees it.
  func content(_ name: String) -> String? {
    FileManager.default.contents(atPath: path("export/" + name)).map {
      String(decoding: $0, as: UTF8.self)
    }
  }

  func tree(
    _ exports: [ExportDefinition]? = nil, _ options: PosixTree.Options = .init(),
    logger: Logger = quiet
  ) throws(StorageError) -> PosixTree {
    try PosixTree(
      exports: exports ?? [ExportDefinition(path: export, pseudo: "/", squash: .none)],
      stateDirectory: state, logger: logger, options: options)
  }
}

extension ExportTree {
  /// Serves only local directories.
  package convenience init(_ disk: PosixTree) {
    self.init(disk.catalog, backends: [disk], owners: disk.accounts)
  }
}

extension ExportDefinition {
  /// Creates an export with one entry, which admits every host by default.
  public init(
    path: String, pseudo: String, squash: Squash = .root, isWritable: Bool = false,
    anonymousUID: UInt32 = 65534, anonymousGID: UInt32 = 65534,
    isClientAllowed: (@Sendable (HostAddress) -> Bool)? = nil,
    mayServe: (@Sendable (_ path: String?, _ sizeBytes: UInt64) -> Bool)? = nil
  ) {
    var options = ClientOptions()
    options.squash = squash
    options.access = isWritable ? .readWrite : .readOnly
    options.anonymousUID = anonymousUID
    options.anonymousGID = anonymousGID
    self.init(path: path, pseudo: pseudo, clients: [options], mayServe: mayServe)
    if let isClientAllowed { match = { [options] in .known(isClientAllowed($0) ? [options] : []) } }
  }
}

/// The ways in which a tree can resolve handles and check permissions. All must give the same
/// results.
enum Mode: CaseIterable, CustomTestStringConvertible {
  case native, indexed, checking, both

  var options: PosixTree.Options {
    var options = PosixTree.Options()
    options.forcesIndex = self == .indexed || self == .both
    options.forcesChecking = self == .checking || self == .both
    return options
  }

  var testDescription: String { "\(self)" }
}

/// The user that runs the tests: root, or an ordinary user who owns the test files.
let rootCaller = caller(geteuid(), getegid())

func caller(
  _ uid: UInt32, _ gid: UInt32, _ gids: [UInt32] = [], address: HostAddress = [127, 0, 0, 1]
)
  -> Caller
{
  Caller(principal: .sys(uid: uid, gid: gid, gids: gids), address: address, isPrivileged: true)
}

/// Two unprivileged users.
let alice = caller(1000, 1000, [2000])
let bob = caller(1001, 1001)

func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

/// Returns attributes with only the fields that `set` assigns.
func attributesWith(_ set: (inout FileAttributes) -> Void) -> FileAttributes {
  var attributes = FileAttributes()
  set(&attributes)
  return attributes
}

func modeOnly(_ bits: UInt32) -> FileAttributes { attributesWith { $0.mode = bits } }

extension NamespaceReading {
  func walk(_ path: String, for caller: Caller = rootCaller) throws(Nfsstat4) -> Object {
    var object = try root()
    for name in path.split(separator: "/") {
      object = try lookup(bytes(String(name)), in: object, for: caller)
    }
    return object
  }
}

extension AttributeReading {
  func change(of object: Object) throws(Nfsstat4) -> Changeid4 { try version(of: object).change }
}

extension FileSystemTypes {
  func status<R>(_ body: () throws(Nfsstat4) -> R) -> Nfsstat4 {
    do throws(Nfsstat4) {
      _ = try body()
      return .NFS4_OK
    } catch {
      return error
    }
  }
}

extension FileReading {
  func content(_ object: Object, for caller: Caller = rootCaller) throws(Nfsstat4) -> String {
    let file = try open(object, for: caller)
    let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 4096, alignment: 1)
    defer { room.deallocate() }
    let count = try read(file, at: 0, into: room)
    return String(decoding: room[..<count], as: UTF8.self)
  }
}

extension NamespaceReading {
  /// Lists a directory with READDIRs of `chunk` entries each.
  func list(
    _ directory: Object, chunk: Int = .max, mask: Bitmap4 = Bitmap4(),
    for caller: Caller = rootCaller, between: (Int) -> Void = { _ in }
  ) throws(Nfsstat4) -> [DirectoryEntry] {
    var all: [DirectoryEntry] = []
    var cookie: UInt64 = 0
    var round = 0
    while true {
      var taken = 0
      let isEnd = try readDirectory(directory, after: cookie, mask: mask, for: caller) { entry in
        if taken == chunk { return false }
        taken += 1
        cookie = entry.cookie
        all.append(entry)
        return true
      }
      if isEnd { return all }
      between(round)
      round += 1
    }
  }

  func names(_ directory: Object, for caller: Caller = rootCaller) throws(Nfsstat4)
    -> Set<String>
  {
    Set(try list(directory, for: caller).map { String(decoding: $0.name, as: UTF8.self) })
  }
}

extension NfsFh4 {
  /// Returns the filehandle with one byte XORed with `mask`.
  func flipped(at index: Int, by mask: UInt8) -> NfsFh4 {
    var all = Array(bytes.readableBytesView)
    all[index] ^= mask
    return NfsFh4(ByteBuffer(bytes: all))
  }
}

extension PosixTree {
  /// Creates a file and writes to it.
  @discardableResult
  func make(
    _ name: String, _ content: String = "", mode bits: UInt32 = 0o644,
    in directory: PosixObject? = nil, for caller: Caller = rootCaller
  ) throws(Nfsstat4) -> CreateResult<PosixObject, PosixFile> {
    let directory = if let directory { directory } else { try root() }
    let new = try mutator.create(
      bytes(name), in: directory, .guarded, attributes: modeOnly(bits), access: [.read, .write],
      for: caller)
    if let file = new.file, !content.isEmpty { try put(content, at: 0, to: file) }
    return new
  }

  @discardableResult
  func makeDirectory(
    _ name: String, mode bits: UInt32 = 0o755, in directory: PosixObject? = nil,
    for caller: Caller = rootCaller
  ) throws(Nfsstat4) -> PosixObject {
    let directory = if let directory { directory } else { try root() }
    return try mutator.makeNode(
      .dir, named: bytes(name), in: directory, attributes: modeOnly(bits), for: caller
    ).object
  }

  @discardableResult
  func put(
    _ content: String, at offset: UInt64, to file: PosixFile,
    stability: StableHow4 = .UNSTABLE4
  ) throws(Nfsstat4) -> Int {
    try put(bytes(content), at: offset, to: file, stability: stability)
  }

  @discardableResult
  func put(
    _ content: [UInt8], at offset: UInt64, to file: PosixFile,
    stability: StableHow4 = .UNSTABLE4
  ) throws(Nfsstat4) -> Int {
    let result = content.withUnsafeBytes { data in
      Result { () throws(Nfsstat4) in
        try writer.write(file, at: offset, data, stability: stability).count
      }
    }
    return try result.get()
  }

  /// Reads up to 64 KiB from an offset.
  func take(_ file: PosixFile, at offset: UInt64 = 0) throws(Nfsstat4) -> String {
    let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 65_536, alignment: 1)
    defer { room.deallocate() }
    let count = try read(file, at: offset, into: room)
    return String(decoding: room[..<count], as: UTF8.self)
  }

  func set(
    _ attributes: FileAttributes, of path: String, for caller: Caller = rootCaller
  ) throws(Nfsstat4) -> Nfsstat4 {
    writer.setAttributes(attributes, of: try walk(path), through: nil, for: caller).status
  }
}

extension TreeFixture {
  /// Runs a script in the fixture's directory. `attach FILE DIRECTORY [-r]` mounts an image on a
  /// new loop device; `mount -o loop` would reuse one that another process still holds.
  func shell(_ script: String) throws {
    let prelude = """
      cd \(base); exec >/dev/null
      attach() {
        device=$(losetup -f --show $3 $1); status=0
        mount $3 $device $2 || status=1
        losetup -d $device; return $status
      }

      """
    guard try RunningProgram("sh", ["-ec", prelude + script]).succeeds() else { throw Errno(EIO) }
  }
}

extension CallerMode {
  /// The file system identity of the calling thread.
  static func currentIdentity() -> CallerIdentity {
    let count = max(0, clinux_getgroups(0, nil))
    var groups = [UInt32](repeating: 0, count: Int(count))
    _ = clinux_getgroups(count, &groups)
    return CallerIdentity(
      uid: clinux_setfsuid(.max), gid: clinux_setfsgid(.max), groups: groups)
  }
}
