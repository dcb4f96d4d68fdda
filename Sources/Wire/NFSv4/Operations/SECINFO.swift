import ONCRPC
import Support
import XDR

/// Returns the security flavors that are allowed for a directory entry, and consumes the current
/// filehandle (RFC 8881 §18.29).
public enum SECINFO: NfsOperation {
  public typealias Arguments = SECINFO4args
  public typealias Resok = SECINFO4resok
  public static let opnum = NfsOpnum4.OP_SECINFO
}

///     struct SECINFO4args { component4 name; };
public struct SECINFO4args: XDRCodable, Hashable, Sendable {
  public var name: Component4

  public init(name: Component4) {
    self.name = name
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    name = try decoder.bytes(limit: NFS4.componentLimitBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(name)
  }
}

///     typedef secinfo4 SECINFO4resok<>;
public struct SECINFO4resok: XDRCodable, Hashable, Sendable {
  /// The maximum number of flavors that the decoder accepts.
  public static let countLimit = 64

  /// The allowed flavors, in order of preference.
  public var flavors: [Secinfo4]

  public init(flavors: [Secinfo4]) {
    self.flavors = flavors
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    flavors = try decoder.array(limit: Self.countLimit, Secinfo4.init(from:))
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.array(flavors) { $0.encode(to: &$1) }
  }
}

/// A security flavor.
///
///     union secinfo4 switch (uint32_t flavor) {
///         case RPCSEC_GSS: rpcsec_gss_info flavor_info;
///         default:         void;
///     };
public enum Secinfo4: XDRCodable, Hashable, Sendable {
  /// Any flavor other than RPCSEC_GSS, such as `AuthFlavor.sys`.
  case flavor(UInt32)
  case gss(RpcsecGssInfo)

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    switch try decoder.uint32() {
    case AuthFlavor.rpcsecGss: self = .gss(try RpcsecGssInfo(from: &decoder))
    case let other: self = .flavor(other)
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    switch self {
    case .flavor(let flavor): encoder.uint32(flavor)
    case .gss(let info):
      encoder.uint32(AuthFlavor.rpcsecGss)
      info.encode(to: &encoder)
    }
  }
}

/// An RPCSEC_GSS mechanism (RFC 2203).
///
///     struct rpcsec_gss_info { sec_oid4 oid; qop4 qop; rpc_gss_svc_t service; };
public struct RpcsecGssInfo: XDRCodable, Hashable, Sendable {
  /// The maximum length of an object identifier, in bytes.
  static let oidLimitBytes = 128

  public var oid: [UInt8]
  public var qop: UInt32
  public var service: RpcGssSvc

  public init(oid: [UInt8], qop: UInt32, service: RpcGssSvc) {
    self.oid = oid
    self.qop = qop
    self.service = service
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    oid = try decoder.bytes(limit: Self.oidLimitBytes)
    qop = try decoder.uint32()
    service = try RpcGssSvc(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(oid)
    encoder.uint32(qop)
    service.encode(to: &encoder)
  }
}

extension SecurityFlavor {
  /// The flavor with which a call was made.
  @inlinable public init(_ principal: RPCPrincipal) {
    switch principal.kerberos?.service {
    case nil: self = .sys
    case .RPC_GSS_SVC_NONE: self = .krb5
    case .RPC_GSS_SVC_INTEGRITY: self = .krb5i
    case .RPC_GSS_SVC_PRIVACY: self = .krb5p
    }
  }

  /// The RPCSEC_GSS service; nil for `sys`.
  public var service: RpcGssSvc? {
    switch self {
    case .sys: nil
    case .krb5: .RPC_GSS_SVC_NONE
    case .krb5i: .RPC_GSS_SVC_INTEGRITY
    case .krb5p: .RPC_GSS_SVC_PRIVACY
    }
  }
}

extension SECINFO4resok {
  /// The object identifier of Kerberos V5, 1.2.840.113554.1.2.2 (RFC 1964 §1).
  private static let kerberos: [UInt8] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2]

  /// Lists flavors in their order of preference. `sys` includes AUTH_NONE.
  public init(_ flavors: [SecurityFlavor]) {
    self.init(
      flavors: flavors.flatMap { flavor -> [Secinfo4] in
        guard let service = flavor.service else {
          return [.flavor(AuthFlavor.sys), .flavor(AuthFlavor.none)]
        }
        return [.gss(RpcsecGssInfo(oid: Self.kerberos, qop: 0, service: service))]
      })
  }
}
