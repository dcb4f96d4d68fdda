/// Stops the COMPOUND unless the object's attributes differ from the given ones (RFC 8881 §18.15).
public enum NVERIFY: NfsOperation {
  public typealias Arguments = NVERIFY4args
  public typealias Resok = Void4
  public static let opnum = NfsOpnum4.OP_NVERIFY
}

///     struct NVERIFY4args { fattr4 obj_attributes; };
public typealias NVERIFY4args = VERIFY4args
