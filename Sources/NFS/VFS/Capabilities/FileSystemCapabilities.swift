import NFSv4

/// A file system's implementations of the optional protocols.
///
/// Each accessor throws the status with which the server replies if the capability is missing:
/// NFS4ERR_ROFS for any modification of a file system without ``FileWriting``, and
/// NFS4ERR_NOTSUPP otherwise.
public struct FileSystemCapabilities<Object: FileObject, OpenFile: Sendable>: Sendable {
  /// The file system as a writer, or nil if it is read-only.
  public let writer: (any FileWriting<Object, OpenFile>)?
  private let namespaceMutation: (any NamespaceMutation<Object, OpenFile>)?
  private let spaceManagement: (any SpaceManagement<Object, OpenFile>)?
  private let serverSideCopy: (any ServerSideCopy<Object, OpenFile>)?
  private let extendedAttributeWriting: (any ExtendedAttributeWriting<Object, OpenFile>)?
  private let extendedAttributeReading: (any ExtendedAttributeReading<Object, OpenFile>)?
  private let byteRangeLocking: (any ByteRangeLocking<Object, OpenFile>)?

  /// For a file system that implements the optional protocols in separate types.
  public init(
    writer: (any FileWriting<Object, OpenFile>)? = nil,
    namespaceMutation: (any NamespaceMutation<Object, OpenFile>)? = nil,
    spaceManagement: (any SpaceManagement<Object, OpenFile>)? = nil,
    serverSideCopy: (any ServerSideCopy<Object, OpenFile>)? = nil,
    extendedAttributeWriting: (any ExtendedAttributeWriting<Object, OpenFile>)? = nil,
    extendedAttributeReading: (any ExtendedAttributeReading<Object, OpenFile>)? = nil,
    byteRangeLocking: (any ByteRangeLocking<Object, OpenFile>)? = nil
  ) {
    self.writer = writer
    self.namespaceMutation = namespaceMutation
    self.spaceManagement = spaceManagement
    self.serverSideCopy = serverSideCopy
    self.extendedAttributeWriting = extendedAttributeWriting
    self.extendedAttributeReading = extendedAttributeReading
    self.byteRangeLocking = byteRangeLocking
  }

  /// Finds the optional protocols that the file system itself conforms to.
  init(of fileSystem: some VirtualFileSystem<Object, OpenFile>) {
    writer = fileSystem as? any FileWriting<Object, OpenFile>
    namespaceMutation = fileSystem as? any NamespaceMutation<Object, OpenFile>
    spaceManagement = fileSystem as? any SpaceManagement<Object, OpenFile>
    serverSideCopy = fileSystem as? any ServerSideCopy<Object, OpenFile>
    extendedAttributeWriting = fileSystem as? any ExtendedAttributeWriting<Object, OpenFile>
    extendedAttributeReading = fileSystem as? any ExtendedAttributeReading<Object, OpenFile>
    byteRangeLocking = fileSystem as? any ByteRangeLocking<Object, OpenFile>
  }

  /// For WRITE, SETATTR and opening a file for writing.
  /// - Throws: NFS4ERR_ROFS if the file system cannot be written.
  public func writing() throws(Nfsstat4) -> any FileWriting<Object, OpenFile> {
    guard let writer else { throw .NFS4ERR_ROFS }
    return writer
  }

  /// For CREATE, LINK, REMOVE, RENAME and an OPEN that creates.
  /// - Throws: NFS4ERR_ROFS if the file system cannot be written, or else NFS4ERR_NOTSUPP if it
  ///   lacks this capability.
  public func namespace() throws(Nfsstat4) -> any NamespaceMutation<Object, OpenFile> {
    guard let namespaceMutation else { throw modificationError }
    return namespaceMutation
  }

  /// For ALLOCATE and DEALLOCATE.
  /// - Throws: NFS4ERR_ROFS if the file system cannot be written, or else NFS4ERR_NOTSUPP if it
  ///   lacks this capability.
  public func space() throws(Nfsstat4) -> any SpaceManagement<Object, OpenFile> {
    guard let spaceManagement else { throw modificationError }
    return spaceManagement
  }

  /// For COPY and CLONE.
  /// - Throws: NFS4ERR_ROFS if the file system cannot be written, or else NFS4ERR_NOTSUPP if it
  ///   lacks this capability.
  public func copying() throws(Nfsstat4) -> any ServerSideCopy<Object, OpenFile> {
    guard let serverSideCopy else { throw modificationError }
    return serverSideCopy
  }

  /// For SETXATTR and REMOVEXATTR.
  /// - Throws: NFS4ERR_ROFS if the file system cannot be written, or else NFS4ERR_NOTSUPP if it
  ///   lacks this capability.
  public func xattrWriting() throws(Nfsstat4) -> any ExtendedAttributeWriting<Object, OpenFile> {
    guard let extendedAttributeWriting else { throw modificationError }
    return extendedAttributeWriting
  }

  /// For GETXATTR and LISTXATTRS.
  /// - Throws: NFS4ERR_NOTSUPP if the file system lacks this capability.
  public func xattrReading() throws(Nfsstat4) -> any ExtendedAttributeReading<Object, OpenFile> {
    guard let extendedAttributeReading else { throw .NFS4ERR_NOTSUPP }
    return extendedAttributeReading
  }

  /// For LOCK and LOCKT.
  /// - Throws: NFS4ERR_NOTSUPP if the file system lacks this capability.
  public func locking() throws(Nfsstat4) -> any ByteRangeLocking<Object, OpenFile> {
    guard let byteRangeLocking else { throw .NFS4ERR_NOTSUPP }
    return byteRangeLocking
  }

  /// Whether the caller cannot modify an object because the file system or its export is read-only.
  public func isReadOnly(_ object: Object, for caller: Caller) -> Bool {
    writer?.isReadOnly(object, for: caller) ?? true
  }

  /// Whether a file has writes that are not yet on stable storage. Never blocks.
  public func isUncommitted(_ file: OpenFile) -> Bool { writer?.isUncommitted(file) ?? false }

  private var modificationError: Nfsstat4 { writer == nil ? .NFS4ERR_ROFS : .NFS4ERR_NOTSUPP }
}
