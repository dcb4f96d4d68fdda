import XDR

/// A set of numbers below 96, such as attribute numbers.
///
///     typedef uint32_t bitmap4<>;
///
/// No bit beyond the third word is defined. Such bits are recorded only in `hasUnknownBits`.
public struct Bitmap4: XDRCodable, Hashable, Sendable {
  public var word0: UInt32
  public var word1: UInt32
  public var word2: UInt32
  /// Whether a bit beyond the third word was set.
  public private(set) var hasUnknownBits = false

  public init(_ word0: UInt32 = 0, _ word1: UInt32 = 0, _ word2: UInt32 = 0) {
    self.word0 = word0
    self.word1 = word1
    self.word2 = word2
  }

  public var isEmpty: Bool { word0 | word1 | word2 == 0 && !hasUnknownBits }

  /// Returns whether `bit` is set. Numbers outside 0 to 95 are never set.
  public func contains(bit: Int) -> Bool {
    switch bit {
    case 0..<32: word0 & (1 << UInt32(bit)) != 0
    case 32..<64: word1 & (1 << UInt32(bit - 32)) != 0
    case 64..<96: word2 & (1 << UInt32(bit - 64)) != 0
    default: false
    }
  }

  public mutating func insert(bit: Int) {
    switch bit {
    case 0..<32: word0 |= 1 << UInt32(bit)
    case 32..<64: word1 |= 1 << UInt32(bit - 32)
    case 64..<96: word2 |= 1 << UInt32(bit - 64)
    default: preconditionFailure("bit \(bit) is out of range")
    }
  }

  public func intersection(_ other: Bitmap4) -> Bitmap4 {
    Bitmap4(word0 & other.word0, word1 & other.word1, word2 & other.word2)
  }

  public func union(_ other: Bitmap4) -> Bitmap4 {
    var union = Bitmap4(word0 | other.word0, word1 | other.word1, word2 | other.word2)
    union.hasUnknownBits = hasUnknownBits || other.hasUnknownBits
    return union
  }

  /// Whether every bit of this set is in the other one.
  public func isSubset(of other: Bitmap4) -> Bool {
    !hasUnknownBits && intersection(other) == self
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    let count = try decoder.count(limit: NFS4.bitmapWordLimit, elementBytes: 4)
    self.init()
    for index in 0..<count {
      let word = try decoder.uint32()
      switch index {
      case 0: word0 = word
      case 1: word1 = word
      case 2: word2 = word
      default: if word != 0 { hasUnknownBits = true }
      }
    }
  }

  /// Encodes the bitmap without trailing zero words.
  public func encode(to encoder: inout XDREncoder) {
    encoder.fields(limitBytes: Self.encodedLimitBytes) { encode(to: &$0) }
  }

  /// The maximum size of an encoded bitmap.
  @inlinable public static var encodedLimitBytes: Int { 16 }

  /// Encodes the bitmap without trailing zero words.
  @inlinable public func encode(to fields: inout XDRFields) {
    let count: UInt32 = word2 != 0 ? 3 : word1 != 0 ? 2 : word0 != 0 ? 1 : 0
    fields.uint32(count)
    if count > 0 { fields.uint32(word0) }
    if count > 1 { fields.uint32(word1) }
    if count > 2 { fields.uint32(word2) }
  }

  /// The numbers below 64, each as the bit of that position.
  @inlinable public var lowBits: UInt64 { UInt64(word1) << 32 | UInt64(word0) }
}
