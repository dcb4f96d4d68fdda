/// Sizes that the protocol defines, and this implementation's limits where it defines none.
public enum NFS4 {
  /// The maximum length of a filehandle, in bytes (RFC 8881 §3.1).
  public static let FHSIZE = 128
  public static let OPAQUE_LIMIT = 1024
  public static let UINT64_MAX = UInt64.max

  /// The RPC program number. Its version and procedures follow (RFC 8881 §16, §17).
  public static let program: UInt32 = 100_003
  public static let version: UInt32 = 4
  public static let PROC_NULL: UInt32 = 0
  public static let PROC_COMPOUND: UInt32 = 1
  public static let CB_NULL: UInt32 = 0
  public static let CB_COMPOUND: UInt32 = 1
  public static let cbVersion: UInt32 = 1

  /// The maximum length of a file name, in bytes. No supported file system allows longer names.
  public static let nameLimitBytes = 255
  /// The maximum length of a symbolic link's target, in bytes (PATH_MAX).
  public static let linktextLimitBytes = 4096
  /// The maximum length of a COMPOUND's tag, in bytes.
  public static let tagLimitBytes = 1024
  /// The maximum number of operations in a COMPOUND, applied before the session's limit is known.
  public static let compoundOperationLimit = 1024
  /// The maximum size of an encoded attribute list or of one variable-length attribute, in bytes.
  public static let attrlistLimitBytes = 64 * 1024
  /// The maximum number of words in a bitmap. No attributes are defined beyond the third word.
  public static let bitmapWordLimit = 8
  /// The maximum size of a READ or WRITE payload, in bytes.
  public static let payloadLimitBytes = 4 * 1024 * 1024
}
