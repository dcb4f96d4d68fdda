import Crypto
import Exports
import Glibc
import Linux
import NFSv4
import Synchronization

/// Makes the filehandles of objects, and authenticates those that clients present.
package final class FilehandleCodec: Sendable {
  private let host: HostFiles
  /// The keyed HMAC state. It is prepared once, because that takes as long as computing a handle's
  /// HMAC.
  private let hmac: HMAC<SHA256>
  /// The identity of the state directory. It holds secrets, so clients cannot enter it even if it
  /// lies in an export.
  private let stateDirectory: InodeKey

  package init(key: SymmetricKey, stateDirectory: InodeKey, host: HostFiles) {
    self.host = host
    hmac = HMAC(key: key)
    self.stateDirectory = stateDirectory
  }

  /// Returns the handle of an object, or of an entry of the directory `descriptor`.
  /// - Throws: EACCES for the state directory, because a handle would give access to it.
  package func filehandle(
    of descriptor: Descriptor, name: UnsafePointer<CChar>?, _ status: FileStatus,
    _ export: Export, _ mount: FileSystemMount
  ) throws(Errno) -> Filehandle {
    if status.isDirectory, InodeKey(status) == stateDirectory { throw Errno(EACCES) }
    let identity = mount.identity(of: descriptor, name: name, status)
    var body = Filehandle.Body.indexed(identity)
    if mount.isReplaceableRoot(identity, status) {
      body = .exportRoot
    } else if mount.handleMount != nil {
      do throws(Errno) {
        let handle = try Linux.handle(
          of: descriptor, name: name, limitBytes: Filehandle.kernelLimitBytes)
        // The object was mounted over between the two calls. A retry sees the new mount.
        guard UInt64(UInt32(bitPattern: handle.mountID)) == mount.kernelID else {
          throw Errno(EAGAIN)
        }
        body = .kernel(type: handle.type, bytes: handle.bytes)
      } catch {
        guard error.code == EOVERFLOW || error.code == EOPNOTSUPP else { throw error }
      }
    }
    var filehandle = Filehandle(
      exportID: export.id, generation: export.generation.load(ordering: .relaxed),
      mountID: mount.id, body: body)
    filehandle.incarnation = mount.incarnation(of: body, status)
    return filehandle
  }

  /// Returns the filehandle of an export's root, which is computed only once.
  func rootHandle(of export: Export) throws(Nfsstat4) -> NfsFh4 {
    if let known = export.rootHandle.withLock({ $0 }) { return known }
    let status = try host.status(of: export.root)
    let handle: NfsFh4
    do throws(Errno) {
      handle = encode(
        try filehandle(of: export.root, name: nil, status, export, export.rootMount))
    } catch {
      throw Nfsstat4(error)
    }
    export.rootHandle.withLock { $0 = handle }
    return handle
  }

  /// The bytes of a filehandle, including its MAC.
  package func encode(_ filehandle: Filehandle) -> NfsFh4 { filehandle.encoded(with: hmac) }

  /// Verifies and decodes a handle that a client sent.
  /// - Throws: the errors of `Filehandle.init`.
  package func decode(_ handle: NfsFh4, generation: UInt32) throws(Nfsstat4) -> Filehandle {
    try Filehandle(handle, hmac: hmac, generation: generation)
  }
}
