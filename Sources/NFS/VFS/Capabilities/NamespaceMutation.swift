import NFSv4

/// Creates, links, removes and renames directory entries.
public protocol NamespaceMutation<Object, OpenFile>: FileSystemTypes {
  /// Creates and opens a regular file atomically (RFC 8881 §18.16), so that it is never visible
  /// without its attributes. Permissions on the new file are not checked: a caller may write to a
  /// file that it creates with mode 0444.
  ///
  /// An existing object is never modified, truncated or opened here. If `name` exists, `.unchecked`
  /// returns the object (of any type) with `file` nil, and `.guarded` fails with NFS4ERR_EXIST.
  /// `.exclusive` returns the object with `file` nil if it was created with the same verifier, even
  /// before a server restart, and has not changed since; `attributesSet` then lists the attributes
  /// set at creation. Otherwise `.exclusive` fails with NFS4ERR_EXIST. The server opens a returned
  /// object like any other file. If the name leads to another export or to a pseudo directory,
  /// `.unchecked` fails with NFS4ERR_ISDIR, as that open would.
  ///
  /// - Parameter attributes: `mode` and `modeUmask` (RFC 8275) are mutually exclusive
  ///   (NFS4ERR_INVAL). Without either, the mode is 0600. A nonzero size creates a hole.
  /// - Throws: NFS4ERR_ATTRNOTSUPP for attributes not in `supportedAttributes`, NFS4ERR_INVAL for
  ///   those that cannot be set and, with `.exclusive`, for those not in
  ///   `exclusiveCreateAttributes`; …
  func create(
    _ name: [UInt8], in directory: Object, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<Object, OpenFile>

  /// CREATE (RFC 8881 §18.4): `file` of the result is nil.
  /// - Throws: NFS4ERR_BADTYPE for regular files and named attributes, NFS4ERR_PERM for devices
  ///   that the caller may not make, NFS4ERR_EXIST, …
  func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: Object, attributes: FileAttributes,
    for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<Object, OpenFile>

  /// LINK (RFC 8881 §18.9).
  /// - Throws: NFS4ERR_ISDIR for a directory, NFS4ERR_XDEV across exports and file systems,
  ///   NFS4ERR_MLINK, NFS4ERR_EXIST, …
  func link(
    _ object: Object, as name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4

  /// REMOVE (RFC 8881 §18.25).
  /// - Parameter expected: the object whose delegations and layouts were recalled. If the name now
  ///   refers to another object, the call fails with NFS4ERR_DELAY and the client retries.
  /// - Throws: NFS4ERR_NOTEMPTY for a non-empty directory, NFS4ERR_FILE_OPEN for a mount point, …
  func remove(
    _ name: [UInt8], in directory: Object, expecting expected: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4

  /// RENAME (RFC 8881 §18.26). If both names are links to the same file, both remain.
  /// - Parameters:
  ///   - expectedSource: as for `remove`.
  ///   - expectedTarget: the object that would be replaced.
  /// - Throws: NFS4ERR_XDEV across exports and file systems, NFS4ERR_EXIST for a target of another
  ///   type or a non-empty directory, NFS4ERR_INVAL for moving a directory below itself, …
  func rename(
    _ name: [UInt8], in directory: Object, to newName: [UInt8], in newDirectory: Object,
    expecting expectedSource: ExpectedEntry, replacing expectedTarget: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> RenameResult
}

/// What to do if the file to be created already exists (RFC 8881 §18.16.3).
public enum CreateMode: Hashable, Sendable {
  /// Use the existing file.
  case unchecked
  /// Fail with NFS4ERR_EXIST.
  case guarded
  /// Use the existing file only if it was created with the same verifier.
  case exclusive(Verifier4)
}

/// The object that a name is expected to refer to when it is removed or replaced.
public enum ExpectedEntry: Hashable, Sendable {
  case anything
  case nothing
  /// The object with this handle.
  case object(NfsFh4)
}

/// The result of creating an object.
public struct CreateResult<Object: FileObject, OpenFile: Sendable>: Sendable {
  public var object: Object
  /// The new file, open. Nil if the object is not a regular file or already existed.
  public var file: OpenFile?
  /// The requested attributes that were set, plus those that store the verifier of `.exclusive`.
  /// Empty if the object already existed, except for a retried `.exclusive`.
  public var attributesSet: Bitmap4
  /// The directory's change attribute.
  public var directoryChange: ChangeInfo4

  public init(
    object: Object, file: OpenFile?, attributesSet: Bitmap4, directoryChange: ChangeInfo4
  ) {
    self.object = object
    self.file = file
    self.attributesSet = attributesSet
    self.directoryChange = directoryChange
  }
}

/// The change attributes of the two directories of a RENAME; equal for a single directory.
public struct RenameResult: Hashable, Sendable {
  public var source: ChangeInfo4
  public var target: ChangeInfo4

  public init(source: ChangeInfo4, target: ChangeInfo4) {
    self.source = source
    self.target = target
  }
}
