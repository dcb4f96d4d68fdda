import Settings

extension CIDR {
  /// Parses `ADDRESS/LENGTH` or `ADDRESS/NETMASK`, and clears the host bits.
  init?(masking text: String) {
    let parts = text.split(separator: "/").map { String($0) }
    guard parts.count == 2, let address = IPAddress(parts[0]) else { return nil }
    var length = Int(parts[1]) ?? -1
    if let mask = IPAddress(parts[1]), mask.isIPv4 == address.isIPv4 {
      length = mask.number.nonzeroBitCount
      guard CIDR(network: mask, prefixLength: length) != nil else { return nil }
    }
    guard (0...address.bitCount).contains(length) else { return nil }
    let hostBits = address.bitCount - length
    self.init(number: (address.number >> hostBits) << hostBits, bits: address.bitCount, length)
  }

  private init?(number: UInt128, bits: Int, _ length: Int) {
    let bytes = stride(from: bits - 8, through: 0, by: -8).map {
      UInt8(truncatingIfNeeded: number >> $0)
    }
    guard let network = IPAddress(bytes: bytes) else { return nil }
    self.init(network: network, prefixLength: length)
  }

  func covers(_ other: CIDR) -> Bool {
    prefixLength <= other.prefixLength && contains(other.network)
  }

  /// The ranges that remain when `holes` are removed from this one.
  func subtracting(_ holes: [CIDR]) -> [CIDR] {
    if holes.contains(where: { $0.covers(self) }) { return [] }
    let inside = holes.filter { covers($0) }
    if inside.isEmpty { return [self] }
    let bit = UInt128(1) << (network.bitCount - prefixLength - 1)
    let halves: [UInt128] = [network.number, network.number | bit]
    return halves.compactMap { CIDR(number: $0, bits: network.bitCount, prefixLength + 1) }
      .flatMap { $0.subtracting(inside) }
  }
}
