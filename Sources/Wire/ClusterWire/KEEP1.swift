import Support
import XDR

/// Asks the MDS which of a peer's cached files the peer may keep. The exports' rules may have
/// changed since the files were cached.
///
///     struct KEEP1args {
///         uint64_t rules;        /* the version of the rules that the caller last applied, or 0 */
///         uint32_t export;       /* the files' export */
///         uint64_t files<8192>;  /* first halves of file identities; empty for just the rules */
///     };
public struct KEEP1args: XDRCodable, Hashable, Sendable {
  public static let fileLimit = 8192

  public var rules: UInt64
  public var export: UInt32
  public var files: [UInt64]

  public init(rules: UInt64, export: UInt32 = 0, files: [UInt64]) {
    self.rules = rules
    self.export = export
    self.files = files
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    rules = try decoder.uint64()
    export = try decoder.uint32()
    files = try decoder.array(limit: Self.fileLimit, elementBytes: 8) { d throws(XDRError) in
      try d.uint64()
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(rules)
    encoder.uint32(export)
    encoder.array(files) { $1.uint64($0) }
  }
}

/// How many of the metadata server's exports require a source port below 1024 (`secure`).
///
///     enum secure_exports1 { SECURE1_NONE = 0, SECURE1_SOME = 1, SECURE1_ALL = 2 };
public enum SecureExports1: UInt32, XDREnumeration, Sendable {
  case SECURE1_NONE = 0
  case SECURE1_SOME = 1
  case SECURE1_ALL = 2

  public static var xdrName: StaticString { "secure_exports1" }
}

/// The result of KEEP: the files that the peer must evict and the exports that it may cache.
///
///     struct KEEP1res {
///         uint64_t rules;            /* the current version, or 0 if it is not known yet */
///         uint64_t forbidden<8192>;  /* those of the files that are excluded or were removed */
///         uint32_t exports<65536>;   /* the exports whose files the caller may cache */
///         secure_exports1 secure;
///         uint64_t withdrawals;      /* changes when a file is deleted or made private */
///         uint32_t private_exports<65536>;  /* those that need PERMIT for each file */
///         opaque   network<16>;      /* with prefix_bits: a range that all of exports admit */
///         uint32_t prefix_bits;
///     };
public struct KEEP1res: XDRCodable, Hashable, Sendable {
  public static let exportLimit = 65_536

  public var rules: UInt64
  public var forbidden: [UInt64]
  public var exports: [UInt32]
  public var secure: SecureExports1
  public var withdrawals: UInt64 = 0
  public var privateExports: [UInt32] = []
  /// The caller's address as the MDS sees it; empty if `exports` admit peers at all addresses.
  public var network = HostAddress.unknown
  public var prefixBits: UInt32 = 0

  /// Whether a member at this address is known to be admitted to all of `exports`.
  public func admits(_ address: HostAddress) -> Bool {
    guard !network.isEmpty else { return true }
    let other = address.unmapped
    return other.hasSameVersion(as: network)
      && (0..<min(Int(prefixBits), 8 * network.count)).allSatisfy { (bit: Int) -> Bool in
        let difference: UInt8 = other[bit / 8] ^ network[bit / 8]
        return difference.leadingZeroBitCount > bit % 8
      }
  }

  public init(
    rules: UInt64, forbidden: [UInt64], exports: [UInt32], secure: SecureExports1 = .SECURE1_ALL
  ) {
    self.rules = rules
    self.forbidden = forbidden
    self.exports = exports
    self.secure = secure
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    rules = try decoder.uint64()
    forbidden = try decoder.array(limit: KEEP1args.fileLimit, elementBytes: 8) {
      d throws(XDRError) in try d.uint64()
    }
    exports = try decoder.array(limit: Self.exportLimit, elementBytes: 4) { d throws(XDRError) in
      try d.uint32()
    }
    secure = try SecureExports1(from: &decoder)
    withdrawals = try decoder.uint64()
    privateExports = try decoder.array(limit: Self.exportLimit, elementBytes: 4) {
      d throws(XDRError) in try d.uint32()
    }
    network = HostAddress(try decoder.bytes(limit: 16))
    prefixBits = try decoder.uint32()
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(rules)
    encoder.array(forbidden) { $1.uint64($0) }
    encoder.array(exports) { $1.uint32($0) }
    secure.encode(to: &encoder)
    encoder.uint64(withdrawals)
    encoder.array(privateExports) { $1.uint32($0) }
    encoder.opaque(network.bytes)
    encoder.uint32(prefixBits)
  }
}
