import XDR

/// Checks the caller's access rights to an object (RFC 8881 §18.1).
public enum ACCESS: NfsOperation {
  public typealias Arguments = ACCESS4args
  public typealias Resok = ACCESS4resok
  public static let opnum = NfsOpnum4.OP_ACCESS
}

///     struct ACCESS4args { uint32_t access; };
public struct ACCESS4args: XDRCodable, Hashable, Sendable {
  public var access: Access4

  public init(access: Access4) {
    self.access = access
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    access = Access4(rawValue: try decoder.uint32())
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint32(access.rawValue)
  }
}

///     struct ACCESS4resok { uint32_t supported; uint32_t access; };
public struct ACCESS4resok: XDRCodable, Hashable, Sendable {
  /// The rights that the server was able to check.
  public var supported: Access4
  /// The rights that are granted.
  public var access: Access4

  public init(supported: Access4, access: Access4) {
    self.supported = supported
    self.access = access
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    supported = Access4(rawValue: try decoder.uint32())
    access = Access4(rawValue: try decoder.uint32())
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint32(supported.rawValue)
    encoder.uint32(access.rawValue)
  }
}

/// `ACCESS4_*`: access rights that are requested or granted (RFC 8881 §18.1.1, RFC 8276 §8.5).
public struct Access4: OptionSet, Hashable, Sendable {
  public let rawValue: UInt32
  public init(rawValue: UInt32) { self.rawValue = rawValue }
  public static let READ = Access4(rawValue: 0x1)
  public static let LOOKUP = Access4(rawValue: 0x2)
  public static let MODIFY = Access4(rawValue: 0x4)
  public static let EXTEND = Access4(rawValue: 0x8)
  public static let DELETE = Access4(rawValue: 0x10)
  public static let EXECUTE = Access4(rawValue: 0x20)
  /// The right to read extended attributes (RFC 8276 §8.5).
  public static let XAREAD = Access4(rawValue: 0x40)
  public static let XAWRITE = Access4(rawValue: 0x80)
  public static let XALIST = Access4(rawValue: 0x100)
}

extension Access4 {
  /// Returns the bits that have a meaning for a type of object. LOOKUP and DELETE apply only to
  /// directories, and EXECUTE only to other types.
  public func applicable(to type: NfsFtype4) -> Access4 {
    let common: Access4 = [.READ, .MODIFY, .EXTEND, .XAREAD, .XAWRITE, .XALIST]
    return intersection(common.union(type == .NF4DIR ? [.LOOKUP, .DELETE] : .EXECUTE))
  }
}
