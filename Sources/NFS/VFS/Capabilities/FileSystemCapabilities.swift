/// The parts of a file system beyond reading, which it may implement in separate types.
public struct FileSystemCapabilities<Object: FileObject, OpenFile: Sendable>: Sendable {
  /// For WRITE, COMMIT, SETATTR and opening a file for writing.
  public let writing: any FileWriting<Object, OpenFile>
  /// For CREATE, LINK, REMOVE, RENAME and an OPEN that creates.
  public let namespace: any NamespaceMutation<Object, OpenFile>
  /// For ALLOCATE and DEALLOCATE.
  public let space: any SpaceManagement<Object, OpenFile>
  /// For COPY and CLONE.
  public let copying: any ServerSideCopy<Object, OpenFile>
  /// For GETXATTR, LISTXATTRS, SETXATTR and REMOVEXATTR.
  public let xattrs: any ExtendedAttributeWriting<Object, OpenFile>
  /// For LOCK and LOCKT.
  public let locking: any ByteRangeLocking<Object, OpenFile>

  public init(
    writing: any FileWriting<Object, OpenFile>,
    namespace: any NamespaceMutation<Object, OpenFile>,
    space: any SpaceManagement<Object, OpenFile>,
    copying: any ServerSideCopy<Object, OpenFile>,
    xattrs: any ExtendedAttributeWriting<Object, OpenFile>,
    locking: any ByteRangeLocking<Object, OpenFile>
  ) {
    self.writing = writing
    self.namespace = namespace
    self.space = space
    self.copying = copying
    self.xattrs = xattrs
    self.locking = locking
  }
}
