import XDR

/// The type of a file system object.
///
///     enum nfs_ftype4 {
///         NF4REG = 1, NF4DIR = 2, NF4BLK = 3, NF4CHR = 4, NF4LNK = 5, NF4SOCK = 6, NF4FIFO = 7,
///         NF4ATTRDIR = 8, NF4NAMEDATTR = 9
///     };
public enum NfsFtype4: UInt32, XDREnumeration, Sendable {
  case NF4REG = 1
  case NF4DIR = 2
  case NF4BLK = 3
  case NF4CHR = 4
  case NF4LNK = 5
  case NF4SOCK = 6
  case NF4FIFO = 7
  case NF4ATTRDIR = 8
  case NF4NAMEDATTR = 9

  public static var xdrName: StaticString { "nfs_ftype4" }
}
