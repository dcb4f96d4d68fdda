import CLinux
import Exports
import Glibc
import Linux

/// Keeps a filehandle valid for the life of its object, and prevents it from naming an object on a
/// file system that later replaces this one.
extension FileSystemMount {
  /// The identity of an object of this mount, or of the entry `name` of a directory.
  package func identity(
    of descriptor: Descriptor, name: UnsafePointer<CChar>? = nil, _ status: FileStatus
  ) -> FileIdentity {
    Self.identity(of: descriptor, name: name, status, traits: traits, device: device, mountID: id)
  }

  package static func identity(
    of descriptor: Descriptor, name: UnsafePointer<CChar>? = nil, _ status: FileStatus,
    traits: FileSystemTraits, device: UInt64, mountID: UInt32
  ) -> FileIdentity {
    var identity = FileIdentity(status, mountID: mountID)
    guard traits.isLayered else { return identity }
    // A copy-up changes the birth time but not the identifier, which takes the time's place here.
    if let identifier = overlayIdentifier(of: descriptor, name: name) {
      identity.birthSeconds = Int64(bitPattern: stableHash(identifier))
      identity.birthNanoseconds = hasInodeGeneration(identifier) ? 1 : 0
    }
    // Without xino, files of two layers can be equal in everything but their device.
    if status.device != device { identity.birthSeconds ^= Int64(bitPattern: status.device) }
    return identity
  }

  /// The identifier of an object in overlayfs: the handle of its origin in a layer. Available with
  /// `nfs_export=on`, and on every overlay since Linux 6.6.
  static func overlayIdentifier(
    of descriptor: Descriptor, name: UnsafePointer<CChar>? = nil
  ) -> [UInt8]? {
    for flags in [Int32(CLINUX_AT_HANDLE_FID), 0] {
      let handle = try? Linux.handle(
        of: descriptor, name: name, limitBytes: Int(CLINUX_HANDLE_LIMIT_BYTES), flags: flags)
      if let handle { return handle.bytes }
    }
    return nil
  }

  /// Whether an overlayfs handle ends with an inode generation. Image builders leave it zero.
  private static func hasInodeGeneration(_ handle: [UInt8]) -> Bool {
    handle.suffix(4).contains { $0 != 0 }
  }

  /// The value of ``Filehandle/incarnation`` for an object.
  ///
  /// An object that the kernel created has a birth time with nanoseconds or a random inode
  /// generation. Its handle is unique by itself and survives reboots. An object that a tool put
  /// into an image has neither, so its handle is valid only for the file system's handle epoch.
  /// - Parameter status: needed only where the type has stable birth times.
  func incarnation(of body: Filehandle.Body, _ status: FileStatus?) -> UInt32 {
    switch body {
    case .pseudo, .filer, .filerDigest, .exportRoot: return 0
    case .indexed(let identity):
      if identity.birthNanoseconds != 0, !traits.isImage { return 0 }
    case .kernel(_, let bytes):
      if traits.isLayered, Self.hasInodeGeneration(bytes) { return 0 }
      if traits.hasStableBirthTimes, let birth = status?.btime, birth.nanoseconds != 0 {
        return birth.change.folded
      }
    }
    return generation.handleEpoch
  }

  /// Whether objects with this type of kernel handle are found by their stored paths alone.
  func needsPath(forHandleType handleType: Int32) -> Bool { handleType > traits.handleTypeLimit }

  /// Whether an object is the root of an export whose other handles may end with the generation.
  /// Its handle must not, or clients would have to mount again.
  func isReplaceableRoot(_ identity: FileIdentity, _ status: FileStatus) -> Bool {
    id == 0 && generation.mayReuseHandles && identity == rootIdentity && status.device == device
  }

  /// The fileid attribute. The root of an image or an overlay has a fixed one: a rebuilt image or
  /// a new upper layer gives it another inode number, and a Linux client abandons a mount whose
  /// root changes its fileid.
  package func fileid(_ status: FileStatus) -> UInt64 {
    (traits.isImage || traits.isLayered) && id == 0 && status.ino == rootInode
      && status.device == device ? UInt64(UInt32.max) : status.ino
  }
}
