/// Punches a hole in a file (RFC 7862 §15.4).
public enum DEALLOCATE: NfsOperation {
  public typealias Arguments = DEALLOCATE4args
  public typealias Resok = Void4
  public static let opnum = NfsOpnum4.OP_DEALLOCATE
}

///     struct DEALLOCATE4args { stateid4 da_stateid; offset4 da_offset; length4 da_length; };
public typealias DEALLOCATE4args = ALLOCATE4args
