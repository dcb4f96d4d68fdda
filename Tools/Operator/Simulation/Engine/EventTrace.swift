/// A record of all events in a run, always as a 64-bit digest and optionally as one line of text
/// per event. Two runs with the same seed have identical digests and text.
///
/// A line is `NANOSECONDS KIND A B C D`. For a `delivery` or `datagram`, A to D are the sender,
/// receiver, size and ``SimulatedMessage/traceCode``. For other kinds they are the node, followed
/// by a token or peer.
public struct EventTrace {
  /// The number of lines.
  public private(set) var eventCount = 0
  /// A non-cryptographic digest of all lines so far, for comparing runs.
  public private(set) var digest: UInt64 = 0xCBF2_9CE4_8422_2325
  private let text: TraceText?

  /// Creates a trace. Writing it to `text` as well is about ten times as expensive.
  public init(text: TraceText? = nil) {
    self.text = text
  }

  /// Adds one line.
  @inline(__always)
  mutating func record(
    _ kind: StaticString, code: UInt8, at nanoseconds: Int64, _ a: Int64, _ b: Int64, _ c: Int64,
    _ d: Int64
  ) {
    eventCount += 1
    var hash = mix(digest, UInt64(bitPattern: nanoseconds) ^ UInt64(code) << 56)
    hash = mix(hash, UInt64(bitPattern: a) << 32 ^ UInt64(bitPattern: b))
    hash = mix(hash, UInt64(bitPattern: c))
    digest = mix(hash, UInt64(bitPattern: d))
    if let text { text.append("\(nanoseconds) \(kind) \(a) \(b) \(c) \(d)") }
  }

  /// Adds one event.
  @inline(__always)
  mutating func record(
    _ kind: SimulatedEvent.Kind, at nanoseconds: Int64, _ a: Int64, _ b: Int64 = 0, _ c: Int64 = 0,
    _ d: Int64 = 0
  ) {
    record(kind.word, code: kind.rawValue, at: nanoseconds, a, b, c, d)
  }

  /// FNV-1a over 64-bit words, and a fold so that high bits reach low ones.
  @inline(__always)
  private func mix(_ hash: UInt64, _ word: UInt64) -> UInt64 {
    let product = (hash ^ word) &* 0x9E37_79B9_7F4A_7C15
    return product ^ product >> 29
  }
}

extension SimulatedEvent.Kind {
  /// The kind's name in the trace.
  var word: StaticString {
    switch self {
    case .start: "start"
    case .forwarded: "forwarded"
    case .delivery: "delivery"
    case .datagram: "datagram"
    case .timer: "timer"
    case .disk: "disk"
    case .sent: "sent"
    case .disconnected: "disconnected"
    case .established: "established"
    case .stalled: "stalled"
    case .fault: "fault"
    }
  }
}
