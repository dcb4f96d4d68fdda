import ONCRPC

/// Enforces the limit on connections. Of every 1,024 slots, the last 64 are reserved for hosts with
/// few connections, so that one host cannot lock out all others.
struct ConnectionSlots: Sendable {
  /// A host with fewer connections than this may use the reserved slots. It allows for a
  /// peer and a mount with `nconnect=16`, which hangs if any of its connections is refused.
  static let few = 24

  let limit: Int
  /// The number of reserved slots.
  private let keptCount: Int
  private(set) var count = 0
  private var hosts: [HostKey: Int] = [:]

  init(limit: Int) {
    self.limit = limit
    keptCount = limit / 1024 * 64
  }

  /// Takes a slot and returns whether one was available.
  mutating func admit(_ host: HostKey) -> Bool {
    let held = hosts[host] ?? 0
    guard count < limit - (held < Self.few ? 0 : keptCount) else { return false }
    count += 1
    hosts[host] = held + 1
    return true
  }

  mutating func leave(_ host: HostKey) {
    guard let held = hosts[host] else { return }
    count -= 1
    hosts[host] = held > 1 ? held - 1 : nil
  }
}
