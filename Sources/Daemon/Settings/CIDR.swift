/// An IP address range: `10.0.0.0/8`, `2001:db8::/32`, or a plain address for a single host.
public struct CIDR: Hashable, Sendable, CustomStringConvertible {
  /// The first address of the range; its bits beyond the prefix are zero.
  public let network: IPAddress
  /// The prefix length in bits: 0...32 for IPv4, 0...128 for IPv6.
  public let prefixLength: Int

  /// The two ranges that cover all IPv4 and all IPv6 addresses.
  public static let everyone = [
    CIDR(network: IPAddress(isIPv4: true, number: 0), prefixLength: 0),
    CIDR(network: IPAddress(isIPv4: false, number: 0), prefixLength: 0),
  ].compactMap(\.self)

  /// Creates the range of addresses that share their first `prefixLength` bits with `network`.
  /// Returns nil if the length is out of range or `network` has host bits set.
  public init?(network: IPAddress, prefixLength: Int) {
    guard (0...network.bitCount).contains(prefixLength),
      network.number & ~Self.mask(network, prefixLength) == 0
    else { return nil }
    self.network = network
    self.prefixLength = prefixLength
  }

  /// Parses `ADDRESS`, `ADDRESS/LENGTH` or `ADDRESS/NETMASK`. Returns nil if it is malformed or has
  /// host bits set.
  public init?(_ text: String) {
    guard let (address, length) = Self.parse(text) else { return nil }
    self.init(network: address, prefixLength: length)
  }

  /// Parses `ADDRESS/LENGTH` or `ADDRESS/NETMASK`, and clears the host bits.
  public init?(masking text: String) {
    guard text.contains("/"), let (address, length) = Self.parse(text) else { return nil }
    self.init(network: Self.network(of: address, length), prefixLength: length)
  }

  /// This range and all that contain it.
  public var enclosing: [CIDR] {
    (0...prefixLength).compactMap { CIDR(network: Self.network(of: network, $0), prefixLength: $0) }
  }

  /// Whether the range contains all of another one.
  public func covers(_ other: CIDR) -> Bool {
    prefixLength <= other.prefixLength && contains(other.network)
  }

  /// Whether the range contains `address`. An IPv4-mapped IPv6 address counts as IPv4.
  public func contains(_ address: IPAddress) -> Bool {
    address.isIPv4 == network.isIPv4
      && address.number & Self.mask(network, prefixLength) == network.number
  }

  /// Whether the range contains an address given in network byte order. Returns false unless the
  /// address is 4 or 16 bytes long.
  public func contains(addressBytes: some Collection<UInt8>) -> Bool {
    IPAddress(bytes: addressBytes).map(contains) ?? false
  }

  /// The range in CIDR notation (`10.0.0.0/8`). The prefix length is omitted for a single host.
  public var description: String {
    prefixLength == network.bitCount ? "\(network)" : "\(network)/\(prefixLength)"
  }

  private static func parse(_ text: String) -> (IPAddress, Int)? {
    let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
    guard let first = parts.first, let address = IPAddress(String(first)) else { return nil }
    guard parts.count == 2 else { return (address, address.bitCount) }
    if let mask = IPAddress(String(parts[1])) {
      let length = mask.number.nonzeroBitCount
      let isMask = address.isIPv4 == mask.isIPv4 && mask.number == Self.mask(mask, length)
      return isMask ? (address, length) : nil
    }
    guard (1...3).contains(parts[1].utf8.count), parts[1].utf8.allSatisfy({ 48...57 ~= $0 }),
      var length = Int(parts[1])
    else { return nil }
    if address.isIPv4, first.contains(":") { length -= 96 }
    return (0...address.bitCount).contains(length) ? (address, length) : nil
  }

  private static func network(of address: IPAddress, _ length: Int) -> IPAddress {
    IPAddress(isIPv4: address.isIPv4, number: address.number & mask(address, length))
  }

  private static func mask(_ address: IPAddress, _ length: Int) -> UInt128 {
    let all: UInt128 = address.isIPv4 ? 0xffff_ffff : .max
    return length == 0 ? 0 : all << UInt128(address.bitCount - length) & all
  }
}
