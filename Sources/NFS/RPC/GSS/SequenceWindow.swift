/// Detects replayed calls by their sequence numbers (RFC 2203 §5.3.3.1).
struct SequenceWindow: Sendable {
  /// How far a call may lag behind the newest one. With `nconnect=4`, the calls of Linux arrive
  /// more than 500 numbers late.
  static let size: UInt32 = 4096

  private var highest: UInt32 = 0
  /// One bit for each number in the window, at that number modulo `size`.
  private var seen = [UInt64](repeating: 0, count: Int(size / 64))

  /// Records a number.
  /// - Returns: false if it has been seen before, or is too old to tell.
  mutating func admit(_ number: UInt32) -> Bool {
    if number > highest {
      for distance in 0..<min(number - highest, Self.size) { self[number - distance] = false }
      highest = number
    }
    guard highest - number < Self.size, !self[number] else { return false }
    self[number] = true
    return true
  }

  private subscript(number: UInt32) -> Bool {
    get { seen[Int(number % Self.size / 64)] & 1 << (number % 64) != 0 }
    set { if newValue != self[number] { seen[Int(number % Self.size / 64)] ^= 1 << (number % 64) } }
  }
}
