import NFSv4

extension GETATTR4args {
  /// The attributes that Linux asks for with a LOOKUP or an OPEN.
  public static let ofLinux = GETATTR4args(
    attrRequest: Bitmap4(attributes: [
      FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FSID, FATTR4.FILEID, FATTR4.MODE,
      FATTR4.NUMLINKS, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.RAWDEV, FATTR4.SPACE_USED,
      FATTR4.TIME_ACCESS, FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY, FATTR4.MOUNTED_ON_FILEID,
    ]))
}

extension ACCESS4args {
  /// The rights that Linux asks for with an OPEN.
  public static let ofLinux = ACCESS4args(access: [.READ, .MODIFY, .EXTEND, .EXECUTE])
}
