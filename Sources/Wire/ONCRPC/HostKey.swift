/// Identifies a host for per-host limits by its address. Limits per IPv6 prefix would be harder to
/// evade, but the nodes of a cluster usually share a prefix. Hosts behind one NAT share a key.
public struct HostKey: Hashable, Sendable {
  /// The two halves of the address.
  public let high, low: UInt64
  private let byteCount: Int

  /// Creates the key for an address in network byte order. All empty addresses share one key.
  public init(address: [UInt8]) {
    high = address.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    low = address.dropFirst(8).reduce(0) { $0 << 8 | UInt64($1) }
    byteCount = address.count
  }

  /// Creates a distinct key for a host whose address is unknown.
  public init(unknown number: UInt64) {
    high = number
    low = 0
    byteCount = .max
  }
}
