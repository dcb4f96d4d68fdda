/// Cancels an asynchronous copy (RFC 7862 §15.8).
public enum OFFLOAD_CANCEL: NfsOperation {
  public typealias Arguments = OFFLOAD_CANCEL4args
  public typealias Resok = Void4
  public static let opnum = NfsOpnum4.OP_OFFLOAD_CANCEL
}

///     struct OFFLOAD_CANCEL4args { stateid4 oca_stateid; };
public typealias OFFLOAD_CANCEL4args = OFFLOAD_STATUS4args
