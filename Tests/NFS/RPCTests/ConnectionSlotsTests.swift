import ONCRPC
import Testing

@testable import RPC

@Suite struct ConnectionSlotsTests {
  @Test("one host cannot use all connection slots, and can reuse those it releases")
  func shared() {
    let (one, two) = (HostKey(address: [10, 0, 0, 1]), HostKey(address: [10, 0, 0, 2]))
    let others = (0..<200).map { HostKey(address: [10, 0, 1, $0]) }
    var places = ConnectionSlots(limit: 2048)
    let taken = (0..<3000).count { _ in places.admit(one) }
    #expect(taken == 1920)
    #expect(others.count { places.admit($0) } == 128)
    places.leave(others[3])
    #expect(!places.admit(one) && places.admit(two))
    for _ in 0..<1920 { places.leave(one) }
    places.leave(one)
    #expect(places.count == 128 && places.admit(one))
  }
}
