import Synchronization

/// The traffic of an export of a filer since it started: at the filer, and from clients.
public final class FilerTraffic: Sendable {
  /// What this host has sent to a filer.
  public struct Counts: Hashable, Sendable {
    public var requests: Int
    public var readBytes: Int
    public var writtenBytes: Int

    public init(requests: Int = 0, readBytes: Int = 0, writtenBytes: Int = 0) {
      self.requests = requests
      self.readBytes = readBytes
      self.writtenBytes = writtenBytes
    }
  }

  /// The filer, as `HOST:/PATH`.
  public let source: String
  /// Returns the traffic at the filer; nil if it is not known. It sends nothing to the filer.
  public let atFiler: @Sendable () -> Counts?
  private let calls = Atomic<Int>(0)
  private let readBytes = Atomic<Int>(0)

  package init(source: String, atFiler: @escaping @Sendable () -> Counts?) {
    self.source = source
    self.atFiler = atFiler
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
