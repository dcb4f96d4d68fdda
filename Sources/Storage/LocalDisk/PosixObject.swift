import Exports
import Linux
import NFSv4
import Support
import Synchronization
import VFS

/// An exported object, kept usable by an open descriptor.
public final class PosixObject: FileObject {
  /// A class, because every request uses it and one reference is cheaper to count than one per
  /// field.
  package final class File: Sendable {
    /// Opened with `O_PATH | O_NOFOLLOW`.
    package let descriptor: Descriptor
    package let export: Export
    package let mount: FileSystemMount
    package let identity: FileIdentity
    /// When the last uncached read of its attributes began, if the mount is remote.
    let revalidatedAt = Mutex<Instant?>(nil)
    /// The version to which its cached pages belong. See `FileOpener.dropOutdatedPages`.
    package let pagesVersion = Mutex<(changed: Int64, isSettled: Bool)?>(nil)
    /// The version for which `SilentChanges.protect` has last dropped its cached pages.
    package let rereadVersion = Mutex<Changeid4?>(nil)

    init(
      descriptor: Descriptor, export: Export, mount: FileSystemMount, identity: FileIdentity
    ) {
      self.descriptor = descriptor
      self.export = export
      self.mount = mount
      self.identity = identity
    }

    /// Identifies a file independently of the export through which it is reached.
    package struct Key: FastHashable {
      package let device: UInt64
      package let inode: UInt64
      let birthSeconds: Int64
      let birthNanoseconds: UInt32

      package init(_ identity: FileIdentity, _ mount: FileSystemMount) {
        device = mount.device
        inode = identity.inode
        birthSeconds = identity.birthSeconds
        birthNanoseconds = identity.birthNanoseconds
      }

      package var hashedWords: (UInt64, UInt64) { (inode, device) }
    }

    /// Whether its export was withdrawn or its mount replaced, so that its handle may now refer to
    /// another object.
    package var isRetired: Bool { export.isWithdrawn || mount.isRetired.load(ordering: .acquiring) }

    package func rules(for caller: Caller) -> Export.Rules { export.rules(on: mount, for: caller) }

    package func admits(_ caller: Caller) -> Bool { rules(for: caller).definition.admits(caller) }

    package func isWritable(for caller: Caller) -> Bool {
      // Only a writable export has prepared its file systems for changes.
      rules(for: caller).definition.rule(for: caller)?.access == .readWrite
        && (mount.id == 0 || export.isWritable)
    }

    package var isExportRoot: Bool { identity == export.rootIdentity }
    /// Whether it is the root of a file system mounted below the export.
    package var isMountRoot: Bool { mount.id != 0 && identity.inode == mount.rootInode }
  }

  public let handle: NfsFh4
  public let type: NfsFtype4
  package let backing: File
  /// The read descriptor from the last open, kept for a few seconds to make the next open cheap.
  let idleReader = Mutex<Descriptor?>(nil)
  /// The last result of `AccessControl.isWorldReadable`, and the version that it is for.
  let worldReadable = Mutex<(change: Changeid4, isReadable: Bool)?>(nil)
  let visibility = Mutex(DiskVisibility.Memo())

  public var exportID: UInt32 { backing.export.id }

  package var isExportRoot: Bool { backing.isExportRoot }

  /// See `Export.leavesToNestedExport`.
  package var belongsToNestedExport: Bool { backing.export.leavesToNestedExport(backing.mount) }

  /// Whether the object can change without this kernel's knowledge.
  package var isRemote: Bool { backing.mount.remote != nil }

  /// - Throws: the status that OPEN returns for an object that is not a regular file.
  package func regularFile() throws(Nfsstat4) -> File {
    switch type {
    case .NF4REG: return backing
    case .NF4DIR: throw .NFS4ERR_ISDIR
    case .NF4LNK: throw .NFS4ERR_SYMLINK
    default: throw .NFS4ERR_WRONG_TYPE
    }
  }

  package var fileKey: File.Key { File.Key(backing.identity, backing.mount) }

  /// Whether both are served by the same export and mount. Either may have been replaced.
  func hasExport(of other: PosixObject) -> Bool {
    backing.export === other.backing.export
      && backing.mount.kernelID == other.backing.mount.kernelID
  }

  init(handle: NfsFh4, type: NfsFtype4, backing: File) {
    self.handle = handle
    self.type = type
    self.backing = backing
  }
}
