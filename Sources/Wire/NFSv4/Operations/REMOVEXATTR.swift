/// Removes an extended attribute (RFC 8276 §8.4.4).
public enum REMOVEXATTR: NfsOperation {
  public typealias Arguments = REMOVEXATTR4args
  public typealias Resok = REMOVEXATTR4resok
  public static let opnum = NfsOpnum4.OP_REMOVEXATTR
}

///     struct REMOVEXATTR4args { xattrkey4 rxa_name; };
public typealias REMOVEXATTR4args = GETXATTR4args

///     union REMOVEXATTR4res switch (nfsstat4 rxr_status) {
///         case NFS4_OK: change_info4 rxr_info;
///         default:      void;
///     };
public typealias REMOVEXATTR4resok = SETXATTR4resok
