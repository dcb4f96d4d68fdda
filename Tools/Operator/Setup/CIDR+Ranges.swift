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
}
