/// The attribute numbers, which are bit positions in a `Bitmap4` (RFC 8881 §5, RFC 7862 §12.2, RFC
/// 8275 §5, RFC 8276 §8.2, RFC 9754).
public enum FATTR4 {
  public static let SUPPORTED_ATTRS = 0
  public static let TYPE = 1
  public static let FH_EXPIRE_TYPE = 2
  public static let CHANGE = 3
  public static let SIZE = 4
  public static let LINK_SUPPORT = 5
  public static let SYMLINK_SUPPORT = 6
  public static let NAMED_ATTR = 7
  public static let FSID = 8
  public static let UNIQUE_HANDLES = 9
  public static let LEASE_TIME = 10
  public static let RDATTR_ERROR = 11
  public static let ACL = 12
  public static let ACLSUPPORT = 13
  public static let ARCHIVE = 14
  public static let CANSETTIME = 15
  public static let CASE_INSENSITIVE = 16
  public static let CASE_PRESERVING = 17
  public static let CHOWN_RESTRICTED = 18
  public static let FILEHANDLE = 19
  public static let FILEID = 20
  public static let FILES_AVAIL = 21
  public static let FILES_FREE = 22
  public static let FILES_TOTAL = 23
  public static let FS_LOCATIONS = 24
  public static let HIDDEN = 25
  public static let HOMOGENEOUS = 26
  public static let MAXFILESIZE = 27
  public static let MAXLINK = 28
  public static let MAXNAME = 29
  public static let MAXREAD = 30
  public static let MAXWRITE = 31
  public static let MIMETYPE = 32
  public static let MODE = 33
  public static let NO_TRUNC = 34
  public static let NUMLINKS = 35
  public static let OWNER = 36
  public static let OWNER_GROUP = 37
  public static let QUOTA_AVAIL_HARD = 38
  public static let QUOTA_AVAIL_SOFT = 39
  public static let QUOTA_USED = 40
  public static let RAWDEV = 41
  public static let SPACE_AVAIL = 42
  public static let SPACE_FREE = 43
  public static let SPACE_TOTAL = 44
  public static let SPACE_USED = 45
  public static let SYSTEM = 46
  public static let TIME_ACCESS = 47
  public static let TIME_ACCESS_SET = 48
  public static let TIME_BACKUP = 49
  public static let TIME_CREATE = 50
  public static let TIME_DELTA = 51
  public static let TIME_METADATA = 52
  public static let TIME_MODIFY = 53
  public static let TIME_MODIFY_SET = 54
  public static let MOUNTED_ON_FILEID = 55
  public static let DIR_NOTIF_DELAY = 56
  public static let DIRENT_NOTIF_DELAY = 57
  public static let DACL = 58
  public static let SACL = 59
  public static let FS_LAYOUT_TYPES = 62
  public static let LAYOUT_HINT = 63
  public static let LAYOUT_TYPES = 64
  public static let LAYOUT_BLKSIZE = 65
  public static let LAYOUT_ALIGNMENT = 66
  public static let MDSTHRESHOLD = 68
  public static let RETENTION_SET = 70
  public static let RETENTEVT_SET = 72
  public static let RETENTION_HOLD = 73
  public static let MODE_SET_MASKED = 74
  public static let SUPPATTR_EXCLCREAT = 75
  public static let FS_CHARSET_CAP = 76
  public static let CLONE_BLKSIZE = 77
  public static let SPACE_FREED = 78
  public static let CHANGE_ATTR_TYPE = 79
  public static let SEC_LABEL = 80
  public static let MODE_UMASK = 81
  public static let XATTR_SUPPORT = 82
  public static let TIME_DELEG_ACCESS = 84
  public static let TIME_DELEG_MODIFY = 85
  public static let OPEN_ARGUMENTS = 86

  /// Returns all attributes that are defined in the given minor version.
  public static func all(in minorversion: UInt32) -> Bitmap4 {
    let last = minorversion < 2 ? FS_CHARSET_CAP : OPEN_ARGUMENTS
    return Bitmap4(.max, .max, 1 << UInt32(last - 64 + 1) - 1)
  }
}
