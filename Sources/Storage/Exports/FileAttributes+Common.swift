import NFSv4

/// What the attributes of all back ends have in common.
extension FileAttributes {
  /// The attributes that describe the capacity of a file system.
  package static let ofFileSystem = Bitmap4(attributes: [
    FATTR4.FILES_AVAIL, FATTR4.FILES_FREE, FATTR4.FILES_TOTAL, FATTR4.SPACE_AVAIL,
    FATTR4.SPACE_FREE, FATTR4.SPACE_TOTAL, FATTR4.MAXNAME,
  ])

  /// The attributes that can be set. `ACL` also needs support from the file system.
  package static let settable = Bitmap4(attributes: [
    FATTR4.SIZE, FATTR4.ACL, FATTR4.MODE, FATTR4.OWNER, FATTR4.OWNER_GROUP,
    FATTR4.TIME_ACCESS_SET, FATTR4.TIME_MODIFY_SET, FATTR4.MODE_SET_MASKED, FATTR4.MODE_UMASK,
  ])

  /// Returns the settable attributes except the times, which store the verifier of an exclusive
  /// create, and the size, which shows whether the file has been written since.
  package static func exclusive(among supported: Bitmap4) -> Bitmap4 {
    let allowed = [FATTR4.ACL, FATTR4.MODE, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.MODE_UMASK]
    return Bitmap4(attributes: allowed).intersection(supported)
  }

  /// The attributes that are the same for every object.
  package static let constant: FileAttributes = {
    var attributes = FileAttributes()
    attributes.rdattrError = .NFS4_OK
    // FH4_PERSISTENT
    attributes.fhExpireType = 0
    attributes.linkSupport = true
    attributes.symlinkSupport = true
    attributes.namedAttr = false
    attributes.uniqueHandles = true
    attributes.aclsupport = 0
    attributes.cansettime = true
    attributes.caseInsensitive = false
    attributes.casePreserving = true
    attributes.chownRestricted = true
    attributes.noTrunc = true
    attributes.homogeneous = true
    attributes.maxfilesize = UInt64(Int64.max)
    attributes.timeDelta = Nfstime4(seconds: 0, nseconds: 1)
    // FSCHARSET_CAP4_CONTAINS_NON_UTF8
    attributes.fsCharsetCap = 1
    attributes.changeAttrType = .NFS4_CHANGE_TYPE_IS_TIME_METADATA
    attributes.xattrSupport = false
    return attributes
  }()

  /// The attributes that the file system layer provides, excluding those that the server adds.
  package static let provided = Bitmap4(attributes: [
    FATTR4.TYPE, FATTR4.FH_EXPIRE_TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.LINK_SUPPORT,
    FATTR4.SYMLINK_SUPPORT, FATTR4.NAMED_ATTR, FATTR4.FSID, FATTR4.UNIQUE_HANDLES,
    FATTR4.RDATTR_ERROR, FATTR4.ACLSUPPORT, FATTR4.CANSETTIME, FATTR4.CASE_INSENSITIVE,
    FATTR4.CASE_PRESERVING, FATTR4.CHOWN_RESTRICTED, FATTR4.FILEHANDLE, FATTR4.FILEID,
    FATTR4.FILES_AVAIL, FATTR4.FILES_FREE, FATTR4.FILES_TOTAL, FATTR4.HOMOGENEOUS,
    FATTR4.MAXFILESIZE, FATTR4.MAXLINK, FATTR4.MAXNAME, FATTR4.MODE, FATTR4.NO_TRUNC,
    FATTR4.NUMLINKS, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.RAWDEV, FATTR4.SPACE_AVAIL,
    FATTR4.SPACE_FREE, FATTR4.SPACE_TOTAL, FATTR4.SPACE_USED, FATTR4.TIME_ACCESS,
    FATTR4.TIME_CREATE, FATTR4.TIME_DELTA, FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY,
    FATTR4.MOUNTED_ON_FILEID, FATTR4.FS_CHARSET_CAP, FATTR4.CHANGE_ATTR_TYPE,
    FATTR4.XATTR_SUPPORT,
  ])

  /// Returns the attributes of an unreadable entry, which consist only of `rdattr_error`.
  package static func refused(_ status: Nfsstat4) -> FileAttributes {
    var attributes = FileAttributes()
    attributes.rdattrError = status
    return attributes
  }
}
