import Crypto
import Glibc
import NFSv4

/// The secret that makes filehandles unforgeable: 32 random bytes in the ``StateStore``.
///
/// It must survive restarts. If it is lost, all filehandles that clients hold fail with
/// NFS4ERR_BADHANDLE.
struct FilehandleKey {
  static let byteCount = 32
  static let document = "filehandle.key"
  /// Stands in for the key file's mtime in a shared store, in nanoseconds since 1970.
  private static let birthDocument = "filehandle.birth"

  let secret: SymmetricKey
  /// When the key was created. The pseudo file system reports this as its timestamps.
  let birth: Nfstime4
  /// Whether the key was just created, so that no client holds a filehandle yet.
  let isNew: Bool

  /// Reads the key, or creates one if there is none.
  init(store: any StateStore, stateDirectory: String) throws(PosixTreeError) {
    let path = stateDirectory + "/" + Self.document
    let file: FileStatus?
    let bytes: [UInt8]
    var created = HostClock.realtimeNanoseconds
    do throws(StateStoreError) {
      if store.isShared, try store.read(Self.document) == nil,
        try store.read(Self.birthDocument) != nil
      {
        throw StateStoreError(
          "\(Self.document) was deleted from \(store.location); restore it from a snapshot")
      }
      let random: [UInt8] = SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) }
      bytes = try Self.read(Self.document, from: store, orStore: random)
      isNew = bytes == random
      // With a shared store, the file exists if the key was imported from this directory.
      file = try? Linux.status(of: Linux.open(path: path, flags: Linux.pathFlags))
      if let time = file?.mtime {
        created = time.seconds &* 1_000_000_000 &+ Int64(time.nanoseconds)
      }
      if store.isShared {
        let text = try Self.read(Self.birthDocument, from: store, orStore: Array("\(created)".utf8))
        created = Int64(String(decoding: text, as: UTF8.self)) ?? 0
      }
    } catch {
      throw PosixTreeError(error.description)
    }
    if !store.isShared, let file, file.mode & 0o077 != 0 {
      throw PosixTreeError("\(path): must not be accessible by group or others (chmod 600)")
    }
    guard bytes.count == Self.byteCount else {
      let name = store.isShared ? "\(Self.document) in \(store.location)" : path
      throw PosixTreeError("\(name): \(bytes.count) bytes were read, \(Self.byteCount) expected")
    }
    secret = SymmetricKey(data: bytes)
    birth = Nfstime4(
      seconds: created / 1_000_000_000, nseconds: UInt32(clamping: created % 1_000_000_000))
  }

  private static func read(
    _ name: String, from store: any StateStore, orStore initial: [UInt8]
  ) throws(StateStoreError) -> [UInt8] {
    if let stored = try store.read(name) { return stored }
    try store.replace(name, with: initial)
    return initial
  }
}
