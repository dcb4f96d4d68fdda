import NIOCore
import Testing

@testable import ClusterRPC

@Suite struct StripeCountTests {
  @Test("one burst from a far member causes no further connection")
  func burst() {
    var stripes = StripeCount()
    let now = NIODeadline.uptimeNanoseconds(1 << 40)
    for _ in 0..<5 { stripes.received(1 << 20, at: now, isFar: true) }
    #expect(stripes.value(at: now) == 1)
  }

  @Test(
    "a member has more connections only while it sends data quickly",
    arguments: [(50, 200, 1), (450, 200, 5), (3050, 3, 31), (3050, 2, 1)])
  func count(megabytesPerSecond: Int, mebibytes: Int, expected: Int) {
    var stripes = StripeCount()
    var now = NIODeadline.uptimeNanoseconds(1 << 40)
    for _ in 0..<mebibytes {
      now = now + .microseconds(Int64((1 << 20) / megabytesPerSecond))
      stripes.received(1 << 20, at: now)
    }
    #expect(stripes.value(at: now) == expected)
    #expect(stripes.value(at: now + StripeCount.lifetime) == 1)
  }
}
