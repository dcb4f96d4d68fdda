import XDR

/// Asks the MDS for the excluded members and the gossip keys. If the caller has the current
/// version, the reply waits for the next one, for at most a minute.
///
///     struct TRUST1args {
///         uint64_t   version;  /* of the last reply, or 0 */
///         key_codes1 tokens;   /* as in JOIN: the cluster keys that the caller has now */
///     };
public struct TRUST1args: XDRCodable, Hashable, Sendable {
  public var version: UInt64
  public var tokens: KeyCodes1

  public init(version: UInt64 = 0, tokens: KeyCodes1 = KeyCodes1()) {
    self.version = version
    self.tokens = tokens
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    version = try decoder.uint64()
    tokens = try KeyCodes1(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(version)
    tokens.encode(to: &encoder)
  }
}

/// The result of TRUST. Both lists are empty if the version is the caller's.
///
///     typedef opaque address1<16>;
///     struct TRUST1res {
///         uint64_t   version;
///         uint64_t   excluded<65536>;  /* member IDs */
///         key_codes1 gossip_keys;      /* the first is for sending */
///         address1   addresses<64>;    /* for version 0: those that RENEW would certify */
///         uint64_t   epoch;            /* for version 0 */
///     };
public struct TRUST1res: XDRCodable, Hashable, Sendable {
  public static let excludedLimit = 65_536
  public static let addressLimit = 64

  public var version: UInt64
  public var excluded: [UInt64]
  public var gossipKeys: [[UInt8]]
  public var addresses: [[UInt8]] = []
  /// The leader's epoch, which is higher than that of every earlier leader; 0 without failover.
  public var epoch: UInt64 = 0

  public init(version: UInt64, excluded: [UInt64] = [], gossipKeys: [[UInt8]] = []) {
    self.version = version
    self.excluded = excluded
    self.gossipKeys = gossipKeys
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    version = try decoder.uint64()
    excluded = try decoder.array(limit: Self.excludedLimit, elementBytes: 8) { d throws(XDRError) in
      try d.uint64()
    }
    gossipKeys = try KeyCodes1(from: &decoder).values
    addresses = try decoder.array(limit: Self.addressLimit, elementBytes: 4) { d throws(XDRError) in
      try d.bytes(limit: 16)
    }
    epoch = try decoder.uint64()
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(version)
    encoder.array(excluded) { $1.uint64($0) }
    KeyCodes1(gossipKeys).encode(to: &encoder)
    encoder.array(addresses) { $1.opaque($0) }
    encoder.uint64(epoch)
  }
}
