import NIOCore

/// Chooses among a member's addresses. A failure moves on to the next one, and only a successful
/// probe moves back, so that a network that drops large packets does not attract calls again.
struct MemberRoute: Sendable {
  /// The pause between probes. A longer one leaves a repaired network unused for longer.
  static let probeInterval = TimeAmount.seconds(5)

  /// At least one address, in the member's order of preference.
  let addresses: [HostPort]
  private var index = 0
  private var nextProbe = NIODeadline.distantPast
  /// Why the first address is not in use; nil until a probe has failed too.
  private(set) var fault: String?

  init(_ addresses: [HostPort]) { self.addresses = addresses }

  var current: HostPort { addresses[index] }
  var isPreferred: Bool { index == 0 }
  /// The order in which a new connection tries the addresses.
  var candidates: [HostPort] { Array(addresses[index...] + addresses[..<index]) }

  /// Leaves an address that has failed, if it is the current one.
  /// - Parameter next: an address that works; nil for the next one.
  /// - Returns: whether the current address has changed.
  mutating func leave(_ failed: HostPort, for next: HostPort?) -> Bool {
    guard failed == current else { return false }
    index = next.flatMap(addresses.firstIndex) ?? (index + 1) % addresses.count
    if isPreferred { fault = nil }
    return failed != current
  }

  /// Returns the better addresses if a probe of them is due. `endProbe` must follow.
  mutating func beginProbe(now: NIODeadline) -> [HostPort]? {
    guard !isPreferred, now >= nextProbe else { return nil }
    nextProbe = .distantFuture
    return Array(addresses[..<index])
  }

  /// - Parameter reached: the first address at which the member has replied.
  mutating func endProbe(reached: HostPort?, fault: String?, now: NIODeadline) {
    nextProbe = now + Self.probeInterval
    index = min(index, reached.flatMap(addresses.firstIndex) ?? index)
    self.fault = isPreferred ? nil : fault
  }
}
