/// A key type with a fast hash of two multiplications, for tables that are accessed many times per
/// request.
///
/// The standard library's SipHash accounts for a seventh of the time of a small READ, and more in a
/// simulation. This hash is also keyed with a per-process secret but has no security proof. Use it
/// only for keys that a server or cluster member generates, never for keys that clients control.
public protocol FastHashable: Hashable {
  /// The input to the hash. Equal values must have equal words, and unequal values rarely should.
  var hashedWords: (UInt64, UInt64) { get }
}

extension FastHashable {
  /// Returns a well-distributed hash that differs for each seed.
  @inlinable public func quickHash(seed: Int) -> Int {
    let words = hashedWords
    let secret = hashSecret
    let mixed = foldedProduct(words.0 ^ secret, words.1 ^ secret.byteSwapped)
    let seeded = mixed ^ UInt64(truncatingIfNeeded: seed) &* 0xbf58_476d_1ce4_e5b9
    return Int(truncatingIfNeeded: foldedProduct(seeded, 0x9e37_79b9_7f4a_7c15))
  }

  /// Returns the words for a compound key of this value and a number. The secret is mixed in first,
  /// so that an attacker who chooses both parts cannot force collisions.
  @inlinable public func hashedWords(with number: UInt64) -> (UInt64, UInt64) {
    (UInt64(truncatingIfNeeded: quickHash(seed: 0)), number)
  }

  /// The entry point that `Dictionary` and `Set` use. If they stop using it, they fall back to
  /// `hash(into:)`.
  // swift-format-ignore: NoLeadingUnderscores
  @inlinable public func _rawHashValue(seed: Int) -> Int { quickHash(seed: seed) }
}

extension FastHashable where Self: RawRepresentable, RawValue: Hashable {
  /// Overrides the implementation that `RawRepresentable` provides.
  // swift-format-ignore: NoLeadingUnderscores
  @inlinable public func _rawHashValue(seed: Int) -> Int { quickHash(seed: seed) }
}

/// A number as the key of a table, with the hash of ``FastHashable`` and under its conditions.
public struct FastKey<Number: FixedWidthInteger & Sendable>: FastHashable, Sendable {
  public let number: Number

  @inlinable public init(_ number: Number) { self.number = number }

  @inlinable public var hashedWords: (UInt64, UInt64) { (UInt64(truncatingIfNeeded: number), 0) }
}

/// Derived from the standard library's seed, so that SWIFT_DETERMINISTIC_HASHING applies to it too.
@usableFromInline let hashSecret = UInt64(truncatingIfNeeded: 0.hashValue)

@inlinable func foldedProduct(_ one: UInt64, _ other: UInt64) -> UInt64 {
  let (high, low) = one.multipliedFullWidth(by: other)
  return high ^ low
}
