import NFSv4

/// The exported files, presented as one namespace below a pseudo root.
///
/// This protocol covers reading. ``FileSystemCapabilities`` lists the protocols for the rest.
///
/// Methods may block on storage and are called outside of all locks, unless they say otherwise.
/// They report failures as RFC 8881 status codes. Permissions are those of the caller after the
/// export's squash rule. An export that the caller's address or port may not use yields
/// NFS4ERR_ACCESS. While the caller's groups are being looked up, the result is NFS4ERR_DELAY.
///
/// Event loops must not block, so they use `cachedObject`, `cachedLookup` and `readCached`. These
/// return nil if they would block, and the server then repeats the operation on a worker thread.
public protocol VirtualFileSystem<Object, OpenFile>: NamespaceReading, AttributeReading,
  FileReading, LocalWriterDetection, DescriptorManagement, ExportPolicy
{
  /// The implementations of writing, locking and extended attributes.
  var capabilities: FileSystemCapabilities<Object, OpenFile> { get }
}

/// The two types that all protocols of a file system share.
public protocol FileSystemTypes<Object, OpenFile>: Sendable {
  /// A reference to an object that keeps it usable while it is held.
  associatedtype Object: FileObject
  /// An open regular file with its access mode. While it is held, the file remains usable through
  /// it and by its filehandle, even if its last link is removed.
  associatedtype OpenFile: Sendable
}

/// An exported file, directory or other file system object.
public protocol FileObject: Sendable {
  /// The canonical filehandle: equal for equal objects, at most 120 bytes.
  var handle: NfsFh4 { get }
  var type: NfsFtype4 { get }
  /// The ID of the object's export; 0 is the pseudo file system.
  var exportID: UInt32 { get }
}
