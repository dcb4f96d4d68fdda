import ONCRPC
import Testing

@testable import NFSSessions

@Suite struct SharedQuotaTests {
  private func host(_ number: UInt8) -> HostKey { HostKey(address: [10, 0, 0, number]) }

  @Test("a host is identified by its whole address")
  func hosts() {
    let network: [UInt8] = [0x20, 1, 0xd, 0xb8, 0, 0, 0, 1]
    #expect(
      HostKey(address: network + [0, 0, 0, 0, 0, 0, 0, 1])
        != HostKey(address: network + [9, 9, 9, 9, 9, 9, 9, 9]))
    let keys: Set<HostKey> = [
      host(1), host(2), HostKey(address: network), HostKey(address: []), HostKey(unknown: 0),
      HostKey(address: [0, 0, 0, 0]), HostKey(address: [0, 0, 0, 0, 10, 0, 0, 1]),
    ]
    #expect(keys.count == 7)
  }

  /// Takes one unit at a time until the host reaches its share.
  private func fill(_ room: inout SharedQuota, _ host: HostKey) {
    while room.has(1, for: host) { room.take(1, for: host) }
  }

  @Test("a lone host gets half of the quota, and ten greedy hosts leave some for another")
  func divided() {
    var room = SharedQuota(limit: 9000)
    fill(&room, host(1))
    #expect(room.total == 4500)
    for number: UInt8 in 2...10 { fill(&room, host(number)) }
    #expect(room.total < 8300)
    #expect(room.has(80, for: host(11)))
    // A caller can ask for twice the share as an exception.
    #expect(!room.has(1, for: host(10)) && room.has(1, for: host(10), times: 2))
  }

  @Test("released quota is available to others, and a host that holds none is forgotten")
  func givenBack() {
    var room = SharedQuota(limit: 80)
    room.take(5, for: host(1))
    room.release(4, of: host(1))
    #expect(room.total == 1 && room.taken(by: host(1)) == 1)
    room.release(1, of: host(1))
    #expect(room.total == 0 && room.has(80, for: host(2)))
  }

  @Test("with a limit of zero, no host gets any quota")
  func none() {
    #expect(!SharedQuota(limit: 0).has(1, for: host(1)))
  }
}
