import Synchronization

/// The traffic of an export of a filer since it started: at the filer, and from clients.
public final class FilerTraffic: Sendable {
  /// The filer, as `HOST:/PATH`.
  public let source: String
  /// What the MDS has sent to the filer, and how long that took.
  public let meter: FilerMeter
  private let calls = Atomic<Int>(0)
  private let readBytes = Atomic<Int>(0)

  package init(source: String, meter: FilerMeter) {
    self.source = source
    self.meter = meter
  }

  /// Counts calls of clients that the MDS or a peer has answered.
  public func recordServed(calls: Int, readBytes: Int) {
    self.calls.wrappingAdd(calls, ordering: .relaxed)
    self.readBytes.wrappingAdd(readBytes, ordering: .relaxed)
  }

  /// The sums of `recordServed`. They wrap to zero, because peers' counts are not trusted.
  public var served: (calls: Int, readBytes: Int) {
    (calls.load(ordering: .relaxed) & .max, readBytes.load(ordering: .relaxed) & .max)
  }
}
