import XDR

/// Returns the security flavors that are allowed for the current object or its parent, and consumes
/// the current filehandle (RFC 8881 §18.45).
public enum SECINFO_NO_NAME: NfsOperation {
  public typealias Arguments = SECINFO_NO_NAME4args
  public typealias Resok = SECINFO4resok
  public static let opnum = NfsOpnum4.OP_SECINFO_NO_NAME
}

///     typedef secinfo_style4 SECINFO_NO_NAME4args;
public struct SECINFO_NO_NAME4args: XDRCodable, Hashable, Sendable {
  public var style: SecinfoStyle4

  public init(style: SecinfoStyle4) {
    self.style = style
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    style = try SecinfoStyle4(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    style.encode(to: &encoder)
  }
}

/// Selects the current object or its parent.
///
///     enum secinfo_style4 { SECINFO_STYLE4_CURRENT_FH = 0, SECINFO_STYLE4_PARENT = 1 };
public enum SecinfoStyle4: UInt32, XDREnumeration, Sendable {
  case SECINFO_STYLE4_CURRENT_FH = 0
  case SECINFO_STYLE4_PARENT = 1

  public static var xdrName: StaticString { "secinfo_style4" }
}
