import Crypto
import Glibc
import Linux
import NFSv4

/// The secret that makes filehandles unforgeable: 32 random bytes in the ``StateStore``.
///
/// It must survive restarts. If it is lost, all filehandles that clients hold fail with
/// NFS4ERR_STALE.
package struct FilehandleKey {
  package static let byteCount = 32
  package static let document = "filehandle.key"
  /// Stands in for the key file's mtime in a shared store, in nanoseconds since 1970.
  private static let birthDocument = "filehandle.birth"

  package let secret: SymmetricKey
  /// When the key was created. The pseudo file system reports this as its timestamps.
  package let birth: Nfstime4
  /// Whether the key was just created, so that no client holds a filehandle yet.
  package let isNew: Bool

  /// Reads the key, or creates one if there is none.
  package init(store: any StateStore, stateDirectory: String) throws(StorageError) {
    let path = stateDirectory + "/" + Self.document
    let file: FileStatus?
    let bytes: [UInt8]
    var created = HostClock.realtimeNanoseconds
    do throws(StateStoreError) {
      let stored = try store.read(Self.document)
      let storedBirth = store.isShared ? try store.read(Self.birthDocument) : nil
      if stored == nil, storedBirth != nil {
        throw StateStoreError(
          "\(Self.document) was deleted from \(store.location); restore it from a snapshot")
      }
      bytes = stored ?? SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) }
      isNew = stored == nil
      if isNew { try store.replace(Self.document, with: bytes) }
      // With a shared store, the file exists if the key was imported from this directory.
      file = try? Linux.status(of: Linux.open(path: path, flags: Linux.pathFlags))
      if let time = file?.mtime {
        created = time.seconds &* 1_000_000_000 &+ Int64(time.nanoseconds)
      }
      if let storedBirth {
        created = Int64(String(decoding: storedBirth, as: UTF8.self)) ?? 0
      } else if store.isShared {
        try store.replace(Self.birthDocument, with: Array("\(created)".utf8))
      }
    } catch {
      throw StorageError(error.description)
    }
    guard store.isShared || file != nil else {
      throw StorageError("\(path): its permissions cannot be read")
    }
    if !store.isShared, let file, file.mode & 0o077 != 0 {
      throw StorageError("\(path): must not be accessible by group or others (chmod 600)")
    }
    guard bytes.count == Self.byteCount else {
      let name = store.isShared ? "\(Self.document) in \(store.location)" : path
      throw StorageError("\(name): \(bytes.count) bytes were read, \(Self.byteCount) expected")
    }
    secret = SymmetricKey(data: bytes)
    birth = Nfstime4(
      seconds: created / 1_000_000_000, nseconds: UInt32(clamping: created % 1_000_000_000))
  }
}
