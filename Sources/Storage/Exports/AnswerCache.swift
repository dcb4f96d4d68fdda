import Support

/// A bounded cache of what the storage has said about rights or names.
@usableFromInline
package typealias AnswerCache<Key: Hashable, Stamp: Equatable, Time: AnswerTime, Value> =
  BoundedCache<Key, Answer<Stamp, Time, Value>>

extension BoundedCache {
  /// Returns the answer for a key if it is valid. This does not count as a use.
  @inlinable package func value<Stamp, Time, Result>(
    for key: Key, stamp: Stamp, now: Time, lifetime: Time.Age
  ) -> Result? where Value == Answer<Stamp, Time, Result> {
    guard let answer = self[key], answer.isValid(for: stamp, now: now, lifetime: lifetime) else {
      return nil
    }
    return answer.value
  }
}

/// What the storage has said about one state of an object.
///
/// It is valid while the object has the same stamp and the answer is young enough. The stamp covers
/// changes of the object itself. The age limits for how long any other change goes unnoticed, such
/// as that of a user's groups at a filer.
@usableFromInline package struct Answer<Stamp: Equatable, Time: AnswerTime, Value> {
  /// The answer, whether or not it is still valid.
  @usableFromInline package var value: Value
  /// Identifies the object's state: its ctime on a disk, or its epoch at a filer.
  @usableFromInline package var stamp: Stamp
  /// A time before the storage was asked.
  @usableFromInline package var askedAt: Time

  @inlinable package init(_ value: Value, stamp: Stamp, askedAt: Time) {
    self.value = value
    self.stamp = stamp
    self.askedAt = askedAt
  }

  /// Whether it is about the state `current` and younger than `lifetime`. An answer from the future
  /// is invalid, because its age is unknown after the clock has been set back.
  @inlinable package func isValid(for current: Stamp, now: Time, lifetime: Time.Age) -> Bool {
    guard stamp == current else { return false }
    let age: Time.Age = askedAt.age(at: now)
    return age >= .zero && age < lifetime
  }

  /// Whether it is about the state `current`, and the storage was asked no earlier than `since`.
  @inlinable package func isValid(for current: Stamp, since: Time) -> Bool {
    stamp == current && askedAt >= since
  }
}

extension Answer: Sendable where Stamp: Sendable, Time: Sendable, Value: Sendable {}

/// A time on the clock by which a back end dates its answers.
@usableFromInline package protocol AnswerTime: Comparable {
  associatedtype Age: AdditiveArithmetic, Comparable

  func age(at now: Self) -> Age
}

extension Instant: AnswerTime {
  @inlinable package func age(at now: Instant) -> Duration { now - self }
}

/// Nanoseconds since 1970, like a ctime.
extension Int64: AnswerTime {
  @inlinable package func age(at now: Int64) -> Int64 { now &- self }
}
