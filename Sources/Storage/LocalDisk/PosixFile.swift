import Linux
import Synchronization
import VFS

/// An open regular file. While it exists, its filehandle stays usable even if the file's last link
/// is removed.
///
/// It holds one descriptor, or two if it was opened for reading and for writing separately.
public final class PosixFile: Sendable {
  let object: PosixObject
  let backing: PosixObject.File
  var traits: FileSystemTraits { backing.mount.traits }
  let access: FileAccess
  let reading: Descriptor?
  let writing: Descriptor?
  /// One of the two descriptors.
  let descriptor: Descriptor
  /// Whether data was written that has not been committed through this file.
  let isUncommitted = Atomic<Bool>(false)
  /// The uptime in seconds at which a read last tried to update the atime.
  let accessRecordedAt = Atomic<Int64>(-1)
  /// Whether it holds a lock that another host may have taken during a restart. See `RemoteLocks`.
  let isLockLost = Atomic<Bool>(false)
  /// The identity used for writes; nil for the server's own.
  let writer: CallerIdentity?
  /// Whether it was opened while its last link was being removed, so that it will not survive a
  /// restart.
  let racedWithRemoval: Bool
  /// A kernel lease that blocks local writers until it is released.
  let lease: WriterWatch.Lease?
  private let onRelease: (@Sendable () -> Void)?
  private let opener: FileOpener

  /// - Parameters:
  ///   - descriptor: open for all of `access`.
  ///   - extending: an existing open of the same file with less access.
  init(
    _ descriptor: Descriptor, _ object: PosixObject, _ backing: PosixObject.File,
    access: FileAccess, writer: CallerIdentity?, extending other: PosixFile? = nil,
    lease: WriterWatch.Lease? = nil, opener: FileOpener, onRelease: (@Sendable () -> Void)? = nil
  ) {
    self.lease = lease
    self.onRelease = onRelease
    self.object = object
    self.backing = backing
    self.access = access.union(other?.access ?? [])
    reading = other?.reading ?? (access.contains(.read) ? descriptor : nil)
    writing = other?.writing ?? (access.contains(.write) ? descriptor : nil)
    self.descriptor = descriptor
    self.writer = other?.writing == nil ? writer : other?.writer
    self.opener = opener
    racedWithRemoval = !opener.pin(object, for: self.access)
  }

  deinit {
    onRelease?()
    opener.close(
      descriptor, of: object, access: access,
      isUncommitted: isUncommitted.load(ordering: .acquiring))
  }
}
