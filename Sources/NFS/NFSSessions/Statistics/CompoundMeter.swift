import NFSv4
import Support

/// What one COMPOUND has done so far. ``TrafficCounters`` counts it when the COMPOUND ends, so an
/// operation that was suspended and run again counts once, with all of its waiting.
public struct CompoundMeter: Sendable {
  /// The ID of the export to which the COMPOUND is attributed; 0 for none.
  public var exportID: UInt32 = 0
  /// The bytes of file data that it has returned.
  public var readBytes = 0
  /// The bytes of file data that it has stored.
  public var writtenBytes = 0
  private(set) var beganNanoseconds: UInt64 = 0
  /// One word per operation: its end time above a byte with its `OperationIndex`. Eight words hold
  /// the usual COMPOUNDs of a Linux client without an allocation.
  private var words = InlineArray<8, UInt64>(repeating: 0)
  private var furtherWords: [UInt64] = []

  /// Starts to measure a COMPOUND.
  mutating func restart() {
    exportID = 0
    readBytes = 0
    writtenBytes = 0
    beganNanoseconds = monotonicNanoseconds()
  }

  /// Records the end of the operation at `position`, replacing an earlier attempt.
  mutating func ended(_ operation: OperationIndex, at position: Int, isLast: Bool) {
    let end = operation.isTimed || isLast ? monotonicNanoseconds() &- beganNanoseconds : 0
    let word = end << 8 | UInt64(operation.value)
    if position < 8 {
      words[position] = word
    } else {
      furtherWords.removeSubrange((position - 8)...)
      furtherWords.append(word)
    }
  }

  /// An operation and when it ended, in nanoseconds since the COMPOUND began.
  subscript(position: Int) -> (operation: OperationIndex, end: Int) {
    let word = position < 8 ? words[position] : furtherWords[position - 8]
    return (OperationIndex(value: Int(word & 0xff)), Int(word >> 8))
  }
}

/// A dense numbering of operations: 0 for ILLEGAL, the RFCs' numbers, then the peer extensions.
struct OperationIndex {
  static var count: Int { 96 }
  private static var firstExtension: UInt32 { 80 }
  private static var extensionOffset: UInt32 { NfsOpnum4.OP_REGISTER_DS.rawValue - firstExtension }

  let value: Int

  init(value: Int) { self.value = value }

  init(number: UInt32) {
    let index = number < Self.firstExtension ? number : number &- Self.extensionOffset
    value = index < UInt32(Self.count) ? Int(index) : 0
  }

  /// SEQUENCE and PUTFH only prepare the next operation, so their time counts towards it. That
  /// saves two clock reads, and charges READ with the wait for blocks that precedes a peer's PUTFH.
  var isTimed: Bool {
    value != Int(NfsOpnum4.OP_SEQUENCE.rawValue) && value != Int(NfsOpnum4.OP_PUTFH.rawValue)
  }

  var name: String {
    let index = UInt32(value)
    let number = index < Self.firstExtension ? index : index + Self.extensionOffset
    return String("\(NfsOpnum4(rawValue: number) ?? .OP_ILLEGAL)".dropFirst("OP_".count))
  }
}
