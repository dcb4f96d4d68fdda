import XDR

/// HMAC-SHA256 values, one for each cluster key of the sender. CLUSTER_INFO takes them as its
/// arguments, where they identify the caller's keys.
///
///     typedef opaque code1<32>;   /* exactly 32 bytes */
///     typedef code1  key_codes1<64>;
public struct KeyCodes1: XDRCodable, Hashable, Sendable {
  public var values: [[UInt8]]

  public init(_ values: [[UInt8]] = []) { self.values = values }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    values = try decoder.array(limit: 64, elementBytes: 36) { d throws(XDRError) in
      try BlockProtocol.exactly(32, from: &d)
    }
  }

  public func encode(to encoder: inout XDREncoder) { encoder.array(values) { $1.opaque($0) } }
}

/// The result of CLUSTER_INFO: the cluster's CA, authenticated with each cluster key.
///
///     struct CLUSTER_INFO1res {
///         opaque     ca<8192>;  /* DER; empty if the cluster uses a site's CA */
///         key_codes1 codes;
///     };
public struct CLUSTER_INFO1res: XDRCodable, Hashable, Sendable {
  public var ca: [UInt8]
  public var codes: KeyCodes1

  public init(ca: [UInt8], codes: KeyCodes1) {
    self.ca = ca
    self.codes = codes
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    ca = try decoder.bytes(limit: JOIN1args.derLimitBytes)
    codes = try KeyCodes1(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(ca)
    codes.encode(to: &encoder)
  }
}

/// Asks the MDS for a certificate. RENEW takes the same arguments and reads only `request`.
///
///     struct JOIN1args {
///         opaque     request<8192>;   /* PKCS #10, DER */
///         opaque     key_digest<32>;  /* SHA-256 of the request's public key */
///         key_codes1 tokens;          /* of key_digest */
///         string     name<200>;
///         bool       temporary;       /* valid for five minutes, and not renewable */
///     };
public struct JOIN1args: XDRCodable, Hashable, Sendable {
  static let derLimitBytes = 8192
  public static let nameLimitBytes = 200

  public var request: [UInt8]
  public var keyDigest: [UInt8]
  public var tokens: KeyCodes1
  public var name: String
  public var isTemporary: Bool

  public init(
    request: [UInt8], keyDigest: [UInt8] = [], tokens: KeyCodes1 = KeyCodes1(), name: String = "",
    isTemporary: Bool = false
  ) {
    self.request = request
    self.keyDigest = keyDigest
    self.tokens = tokens
    self.name = name
    self.isTemporary = isTemporary
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    request = try decoder.bytes(limit: Self.derLimitBytes)
    keyDigest = try decoder.bytes(limit: 32)
    tokens = try KeyCodes1(from: &decoder)
    name = String(decoding: try decoder.bytes(limit: Self.nameLimitBytes), as: UTF8.self)
    isTemporary = try decoder.bool()
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(request)
    encoder.opaque(keyDigest)
    tokens.encode(to: &encoder)
    encoder.opaque(Array(name.utf8))
    encoder.bool(isTemporary)
  }
}

/// The reason why a node gets no certificate. The description includes the remedy.
public enum JoinRefusal1: UInt32, Error, Sendable, CustomStringConvertible {
  case wrongKey = 1
  case disabled = 2
  case suspended = 3
  case revoked = 4
  case invalid = 5
  case full = 6
  case unavailable = 7

  public var description: String {
    switch self {
    case .wrongKey:
      "the MDS did not prove that it has the cluster's key; compare gossip.key_file on both nodes"
    case .disabled: "joining is disabled; check tls.join on the MDS, or set tls.cert_file here"
    case .suspended: "joining is suspended because a revoked node knows the key; rotate the key"
    case .revoked: "this identity has been revoked; reinstall the node with an empty cache.path"
    case .invalid: "the name or public key is unusable; remove the file 'identity' in cache.path"
    case .full: "the MDS has too many identities; remove some with p2pnfs peers forget"
    case .unavailable:
      "the MDS is waiting to see whether another node of this name is alive, or cannot record the "
        + "certificate; if this lasts a minute, check its log and its state_dir"
    }
  }
}

/// The result of JOIN and RENEW.
///
///     union JOIN1res switch (uint32_t refusal) {
///         case 0:  opaque certificate<8192>;  /* DER */
///         default: void;
///     };
public enum JOIN1res: XDRCodable, Hashable, Sendable {
  case issued([UInt8])
  case refused(JoinRefusal1)

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    let value = try decoder.uint32()
    if value == 0 {
      self = .issued(try decoder.bytes(limit: JOIN1args.derLimitBytes))
    } else if let refusal = JoinRefusal1(rawValue: value) {
      self = .refused(refusal)
    } else {
      throw .badEnumeration(type: "JOIN1res", value: value)
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    switch self {
    case .issued(let certificate):
      encoder.uint32(0)
      encoder.opaque(certificate)
    case .refused(let refusal): encoder.uint32(refusal.rawValue)
    }
  }
}
