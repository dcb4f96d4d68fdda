/// The attributes of a file system object, each of which is optional (RFC 8881 §5.6, §5.7, §5.8,
/// RFC 7862 §12.2, RFC 8275, RFC 8276, RFC 9754).
///
/// Attributes that POSIX file systems lack are omitted. A mask may request them, but they are never
/// encoded.
public struct FileAttributes: Hashable, Sendable {
  /// The maximum number of layout types that the decoder accepts in one attribute.
  public static let layoutTypeLimit = 64

  public var supportedAttrs: Bitmap4?
  public var type: NfsFtype4?
  /// The `FH4_*` flags of RFC 8881 §4.2.3. Zero means that filehandles are persistent.
  public var fhExpireType: UInt32?
  public var change: Changeid4?
  /// The size of the object, in bytes.
  public var size: UInt64?
  public var linkSupport: Bool?
  public var symlinkSupport: Bool?
  public var namedAttr: Bool?
  public var fsid: Fsid4?
  public var uniqueHandles: Bool?
  /// The lease period, in seconds.
  public var leaseTime: UInt32?
  /// The error that READDIR encountered while getting an entry's attributes.
  public var rdattrError: Nfsstat4?
  public var acl: [Nfsace4]?
  /// A combination of the `ACE4.SUPPORT_*` flags.
  public var aclsupport: UInt32?
  public var cansettime: Bool?
  public var caseInsensitive: Bool?
  public var casePreserving: Bool?
  public var chownRestricted: Bool?
  public var filehandle: NfsFh4?
  public var fileid: UInt64?
  public var filesAvail: UInt64?
  public var filesFree: UInt64?
  public var filesTotal: UInt64?
  public var fsLocations: FsLocations4?
  public var homogeneous: Bool?
  /// The maximum file size, in bytes.
  public var maxfilesize: UInt64?
  public var maxlink: UInt32?
  /// The maximum name length, in bytes.
  public var maxname: UInt32?
  /// The maximum READ size, in bytes.
  public var maxread: UInt64?
  /// The maximum WRITE size, in bytes.
  public var maxwrite: UInt64?
  /// The lower 12 bits of `st_mode`.
  public var mode: UInt32?
  public var noTrunc: Bool?
  public var numlinks: UInt32?
  public var owner: OwnerName?
  public var ownerGroup: OwnerName?
  /// The bytes that can be allocated before the hard quota is reached.
  public var quotaAvailHard: UInt64?
  /// The bytes that can be allocated before the soft quota is reached.
  public var quotaAvailSoft: UInt64?
  /// The bytes that count against the quota.
  public var quotaUsed: UInt64?
  public var rawdev: Specdata4?
  /// The free space that is available to the user, in bytes.
  public var spaceAvail: UInt64?
  /// The free space of the file system, in bytes.
  public var spaceFree: UInt64?
  /// The total size of the file system, in bytes.
  public var spaceTotal: UInt64?
  /// The space allocated to the object, in bytes.
  public var spaceUsed: UInt64?
  public var timeAccess: Nfstime4?
  /// The new access time. This attribute is write-only.
  public var timeAccessSet: Settime4?
  public var timeCreate: Nfstime4?
  /// The granularity of the server's timestamps.
  public var timeDelta: Nfstime4?
  public var timeMetadata: Nfstime4?
  public var timeModify: Nfstime4?
  /// The new modification time. This attribute is write-only.
  public var timeModifySet: Settime4?
  public var mountedOnFileid: UInt64?
  /// The file system's layout types, as raw values of `Layouttype4`.
  public var fsLayoutTypes: [UInt32]?
  /// The file's layout types, as raw values of `Layouttype4`.
  public var layoutTypes: [UInt32]?
  /// The preferred block size for I/O through a layout, in bytes.
  public var layoutBlksize: UInt32?
  /// The preferred alignment for I/O through a layout, in bytes.
  public var layoutAlignment: UInt32?
  public var mdsthreshold: [ThresholdItem4]?
  /// A change to selected mode bits. This attribute is write-only.
  public var modeSetMasked: ModeMasked4?
  /// The attributes that an EXCLUSIVE4_1 create may set.
  public var suppattrExclcreat: Bitmap4?
  public var fsCharsetCap: UInt32?
  /// The granularity of CLONE, in bytes.
  public var cloneBlksize: UInt32?
  /// The bytes that deleting the file would free.
  public var spaceFreed: UInt64?
  public var changeAttrType: ChangeAttrType4?
  /// The mode and umask of a new object. This attribute is write-only.
  public var modeUmask: ModeUmask4?
  public var xattrSupport: Bool?
  /// The access time according to a delegation's holder. It cannot be read with GETATTR.
  public var timeDelegAccess: Nfstime4?
  /// The modification time according to a delegation's holder. It cannot be read with GETATTR.
  public var timeDelegModify: Nfstime4?
  public var openArguments: OpenArguments4?

  public init() {}
}

extension FileAttributes {
  /// The attributes that this type has a field for.
  public static let known = Bitmap4(attributes: [
    FATTR4.SUPPORTED_ATTRS, FATTR4.TYPE, FATTR4.FH_EXPIRE_TYPE, FATTR4.CHANGE, FATTR4.SIZE,
    FATTR4.LINK_SUPPORT, FATTR4.SYMLINK_SUPPORT, FATTR4.NAMED_ATTR, FATTR4.FSID,
    FATTR4.UNIQUE_HANDLES, FATTR4.LEASE_TIME, FATTR4.RDATTR_ERROR, FATTR4.ACL, FATTR4.ACLSUPPORT,
    FATTR4.CANSETTIME, FATTR4.CASE_INSENSITIVE, FATTR4.CASE_PRESERVING, FATTR4.CHOWN_RESTRICTED,
    FATTR4.FILEHANDLE, FATTR4.FILEID, FATTR4.FILES_AVAIL, FATTR4.FILES_FREE, FATTR4.FILES_TOTAL,
    FATTR4.FS_LOCATIONS, FATTR4.HOMOGENEOUS, FATTR4.MAXFILESIZE, FATTR4.MAXLINK, FATTR4.MAXNAME,
    FATTR4.MAXREAD,
    FATTR4.MAXWRITE, FATTR4.MODE, FATTR4.NO_TRUNC, FATTR4.NUMLINKS, FATTR4.OWNER,
    FATTR4.OWNER_GROUP, FATTR4.QUOTA_AVAIL_HARD, FATTR4.QUOTA_AVAIL_SOFT, FATTR4.QUOTA_USED,
    FATTR4.RAWDEV, FATTR4.SPACE_AVAIL, FATTR4.SPACE_FREE, FATTR4.SPACE_TOTAL, FATTR4.SPACE_USED,
    FATTR4.TIME_ACCESS, FATTR4.TIME_ACCESS_SET, FATTR4.TIME_CREATE, FATTR4.TIME_DELTA,
    FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY, FATTR4.TIME_MODIFY_SET, FATTR4.MOUNTED_ON_FILEID,
    FATTR4.FS_LAYOUT_TYPES, FATTR4.LAYOUT_TYPES, FATTR4.LAYOUT_BLKSIZE, FATTR4.LAYOUT_ALIGNMENT,
    FATTR4.MDSTHRESHOLD, FATTR4.MODE_SET_MASKED, FATTR4.SUPPATTR_EXCLCREAT, FATTR4.FS_CHARSET_CAP,
    FATTR4.CLONE_BLKSIZE, FATTR4.SPACE_FREED, FATTR4.CHANGE_ATTR_TYPE, FATTR4.MODE_UMASK,
    FATTR4.XATTR_SUPPORT, FATTR4.TIME_DELEG_ACCESS, FATTR4.TIME_DELEG_MODIFY, FATTR4.OPEN_ARGUMENTS,
  ])

  /// The attributes that can be set but not read. Requesting one fails with NFS4ERR_INVAL (RFC 8881
  /// §5.5).
  public static let writeOnly = Bitmap4(attributes: [
    FATTR4.TIME_ACCESS_SET, FATTR4.TIME_MODIFY_SET, FATTR4.LAYOUT_HINT, FATTR4.RETENTION_SET,
    FATTR4.RETENTEVT_SET, FATTR4.MODE_SET_MASKED, FATTR4.MODE_UMASK,
  ]).union(delegatedTimes)

  /// The attributes that SETATTR, OPEN and CREATE may set (RFC 8881 §5.5).
  public static let writable = Bitmap4(attributes: [
    FATTR4.SIZE, FATTR4.ACL, FATTR4.ARCHIVE, FATTR4.HIDDEN, FATTR4.MIMETYPE, FATTR4.MODE,
    FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.SYSTEM, FATTR4.TIME_ACCESS_SET, FATTR4.TIME_BACKUP,
    FATTR4.TIME_CREATE, FATTR4.TIME_MODIFY_SET, FATTR4.DIR_NOTIF_DELAY, FATTR4.DIRENT_NOTIF_DELAY,
    FATTR4.DACL, FATTR4.SACL, FATTR4.LAYOUT_HINT, FATTR4.RETENTION_SET, FATTR4.RETENTEVT_SET,
    FATTR4.RETENTION_HOLD, FATTR4.MODE_SET_MASKED, FATTR4.SEC_LABEL, FATTR4.MODE_UMASK,
  ]).union(delegatedTimes)

  /// The times that the holder of a delegation reports with SETATTR (RFC 9754 §5).
  public static let delegatedTimes = Bitmap4(attributes: [
    FATTR4.TIME_DELEG_ACCESS, FATTR4.TIME_DELEG_MODIFY,
  ])

  /// The attributes that every server must support (RFC 8881 §5.6).
  public static let required = Bitmap4(attributes: [
    FATTR4.SUPPORTED_ATTRS, FATTR4.TYPE, FATTR4.FH_EXPIRE_TYPE, FATTR4.CHANGE, FATTR4.SIZE,
    FATTR4.LINK_SUPPORT, FATTR4.SYMLINK_SUPPORT, FATTR4.NAMED_ATTR, FATTR4.FSID,
    FATTR4.UNIQUE_HANDLES, FATTR4.LEASE_TIME, FATTR4.RDATTR_ERROR, FATTR4.FILEHANDLE,
    FATTR4.SUPPATTR_EXCLCREAT,
  ])
}

extension Bitmap4 {
  /// Creates a mask from a list of `FATTR4` attribute numbers.
  public init(attributes: [Int]) {
    self.init()
    for number in attributes { insert(bit: number) }
  }
}
