import NFSv4
import NIOCore
import Support
import VFS

/// The smallest complete file system: one immutable, world-readable directory of regular files.
struct ReadOnlyFileSystem: VirtualFileSystem {
  /// The root directory has the file ID 2. The files follow it.
  struct Object: FileObject {
    let fileid: UInt64
    var handle: NfsFh4 { NfsFh4(ByteBuffer(integer: fileid)) }
    var type: NfsFtype4 { fileid == rootID ? .NF4DIR : .NF4REG }
    var exportID: UInt32 { 0 }
  }

  typealias OpenFile = [UInt8]

  private static let rootID: UInt64 = 2
  private let entries: [(name: [UInt8], object: Object)]
  private let contents: [UInt64: [UInt8]]

  init(_ files: KeyValuePairs<String, String>) {
    let numbered = zip((Self.rootID + 1)..., files)
    entries = numbered.map { (Array($1.key.utf8), Object(fileid: $0)) }
    contents = Dictionary(uniqueKeysWithValues: numbered.map { ($0, Array($1.value.utf8)) })
  }

  func flavors(of object: Object, entry: [UInt8]?, for caller: Caller) -> [SecurityFlavor] {
    [.sys]
  }
  func hasExports(for address: HostAddress) -> Bool { true }

  func root() -> Object { Object(fileid: Self.rootID) }

  func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Object {
    let objects = [root()] + entries.map(\.object)
    guard let object = objects.first(where: { $0.handle == handle }) else { throw .NFS4ERR_STALE }
    return object
  }

  func lookup(_ name: [UInt8], in directory: Object, for caller: Caller) throws(Nfsstat4) -> Object
  {
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    guard let entry = entries.first(where: { $0.name == name }) else { throw .NFS4ERR_NOENT }
    return entry.object
  }

  func parent(of directory: Object, for caller: Caller) throws(Nfsstat4) -> Object {
    throw directory.type == .NF4DIR ? .NFS4ERR_NOENT : .NFS4ERR_NOTDIR
  }

  /// No object is a symbolic link.
  func readLink(_ object: Object, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    throw .NFS4ERR_WRONG_TYPE
  }

  func readDirectory(
    _ directory: Object, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) -> Bool {
    entries.filter { $0.object.fileid > cookie }.allSatisfy { name, object in
      body(
        DirectoryEntry(
          name: name, cookie: object.fileid, attributes: attributes(of: object, mask: mask)))
    }
  }

  func supportedAttributes(of object: Object) -> Bitmap4 {
    Bitmap4(attributes: [FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FILEID])
  }

  func attributes(of object: Object, mask: Bitmap4) -> FileAttributes {
    var attributes = FileAttributes()
    attributes.type = object.type
    attributes.change = version(of: object).change
    attributes.size = version(of: object).size
    attributes.fileid = object.fileid
    return attributes
  }

  func access(to object: Object, wanted: UInt32, for caller: Caller) -> UInt32 {
    wanted & Access4([.READ, .LOOKUP]).rawValue
  }

  func version(of object: Object) -> ContentVersion { version(of: openUnchecked(object)) }

  func version(of file: OpenFile) -> ContentVersion {
    ContentVersion(change: 1, size: UInt64(file.count), isSettled: true)
  }

  func open(
    _ object: Object, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) -> OpenFile { openUnchecked(object) }

  func openUnchecked(_ object: Object) -> OpenFile { contents[object.fileid] ?? [] }

  func keepAlive(_ object: Object) -> OpenFile { openUnchecked(object) }

  func read(_ file: OpenFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) -> Int
  {
    let bytes = file.dropFirst(Int(clamping: offset)).prefix(buffer.count)
    buffer.copyBytes(from: bytes)
    return bytes.count
  }
}
