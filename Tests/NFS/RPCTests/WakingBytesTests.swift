import NIOCore
import Testing

@testable import RPC

@Suite struct WakingBytesTests {
  private static let kibibyte = 1 << 10

  /// Returns the successive wake-up thresholds while a long record arrives at the given rate.
  private func pieces(bytesPerMillisecond: Int, recordBytes: Int = 4 << 20) -> [Int] {
    var waking = WakingBytes()
    var (missing, now) = (recordBytes, NIODeadline.uptimeNanoseconds(0))
    var pieces: [Int] = []
    while missing > 0 {
      let next = waking.next(missingBytes: missing, now: now)
      pieces.append(next)
      missing -= next
      now = now + .microseconds(Int64(next * 1000 / bytesPerMillisecond))
    }
    return pieces
  }

  @Test("on a fast link the threshold grows to its limit, and ends with the missing bytes")
  func fast() {
    let pieces = pieces(bytesPerMillisecond: 125_000, recordBytes: 300 * Self.kibibyte)
    #expect(pieces == [16, 32, 64, 128, 60].map { $0 * Self.kibibyte })
  }

  @Test("on a slow link the threshold stays small, so that progress is seen early")
  func slow() {
    #expect(pieces(bytesPerMillisecond: 125).allSatisfy { $0 == 16 * Self.kibibyte }, "1 Mbit/s")
    #expect(
      pieces(bytesPerMillisecond: 1250).allSatisfy { $0 <= 32 * Self.kibibyte }, "10 Mbit/s")
    #expect(pieces(bytesPerMillisecond: 12_500).max() == 128 * Self.kibibyte, "100 Mbit/s")
  }

  @Test("the threshold shrinks when the link slows down")
  func slower() {
    var waking = WakingBytes()
    var now = NIODeadline.uptimeNanoseconds(0)
    for _ in 0..<8 {
      _ = waking.next(missingBytes: 1 << 20, now: now)
      now = now + .milliseconds(1)
    }
    // Repeated calls at the same instant give no information about the link's rate.
    for _ in 0..<3 {
      #expect(waking.next(missingBytes: 1 << 20, now: now) == 128 * Self.kibibyte)
    }
    for expected in [64, 32, 16, 16] {
      now = now + .milliseconds(33)
      #expect(waking.next(missingBytes: 1 << 20, now: now) == expected * Self.kibibyte)
    }
  }

  @Test("the threshold is one byte between records and near the end of a record")
  func short() {
    var waking = WakingBytes()
    #expect(waking.next(missingBytes: 0, now: .now()) == 1)
    #expect(waking.next(missingBytes: 4095, now: .now()) == 1)
    #expect(waking.next(missingBytes: 4096, now: .now()) == 4096)
  }
}
