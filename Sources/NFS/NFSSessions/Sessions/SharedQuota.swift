import ONCRPC
import Support

/// A quota that all hosts share, divided so that no host can exhaust it.
///
/// A host may take more while it holds less than an equal share of what is free, or an eighth if
/// there are more than eight hosts. A whole cluster behind one NAT can therefore use half of the
/// total, one of many hosts gets at most a ninth, and some is always left for the next one.
public struct SharedQuota: Sendable {
  static let divisor = 8

  /// A host cannot choose many addresses, so a fast hash is enough.
  private struct Key: FastHashable, Sendable {
    let host: HostKey
    var hashedWords: (UInt64, UInt64) { (host.high, host.low) }
  }

  let limit: Int
  /// The amount that all hosts hold together.
  public private(set) var total = 0
  private var taken: [Key: Int] = [:]

  /// Creates a quota of which nothing is in use.
  public init(limit: Int) { self.limit = limit }

  /// The amount that a host is using.
  public func taken(by host: HostKey) -> Int { taken[Key(host: host)] ?? 0 }

  /// Whether a host may take `count` more.
  /// - Parameter times: a factor on the host's usual share, for this check only.
  public func has(_ count: Int, for host: HostKey, times: Int = 1) -> Bool {
    let held = taken(by: host)
    let hostCount = taken.count + (held == 0 ? 1 : 0)
    let share = max(0, limit - total) / min(hostCount, Self.divisor) * times
    return count <= share && held <= share - count
  }

  /// Charges an amount to a host. A negative count releases it.
  public mutating func take(_ count: Int, for host: HostKey) {
    guard count != 0 else { return }
    total += count
    let taken = taken(by: host) + count
    self.taken[Key(host: host)] = taken == 0 ? nil : taken
  }

  mutating func release(_ count: Int, of host: HostKey) { take(-count, for: host) }
}
