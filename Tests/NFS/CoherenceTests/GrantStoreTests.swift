import ClusterWire
import NFSv4
import NIOCore
import Testing

@testable import Coherence

@Suite struct GrantStoreTests {
  private let previous = GrantKey(
    client: 1, stateid: StateidOther(high: 1, low: 1),
    handle: NfsFh4(ByteBuffer(bytes: [0, 0, 0, 0, 0, 0, 0, 1, 9])), principal: .none,
    isPrivileged: true)

  /// Returns a store that received the grant `previous` under a 20 s lease, and registered with a
  /// new leader after 6 s.
  private func storeAfterFailover() -> GrantStore {
    let store = GrantStore(lease: LeaseClock())
    store.begin(cookie: 1)
    store.lease.setLease(seconds: 20)
    store.lease.renewed(sentAt: .zero)
    _ = store.insert(
      previous, file: BlockFile(handle: previous.handle, change: 1, size: 1, blockBytes: 65_536),
      clientid: 1, proxyStateid: previous.stateid, expires: .seconds(1000), since: store.mark())
    #expect(store.retainGrants(now: .seconds(6)))
    store.begin(cookie: 2)
    store.lease.setLease(seconds: 90)
    store.lease.renewed(sentAt: .seconds(6))
    return store
  }

  @Test("a previous leader's grant ends with that leader's lease, although the new one is renewed")
  func retainedUnderPreviousLease() {
    let store = storeAfterFailover()
    #expect(store.isRoutedHere(previous.handle))
    #expect(store.grant(for: previous, now: .seconds(19)) != nil)
    #expect(store.grant(for: previous, now: .seconds(20)) == nil)
    #expect(store.retainGrants(now: .seconds(12)))
    #expect(store.grant(for: previous, now: .seconds(20)) == nil)
  }

  @Test("the new leader's lease applies once the previous leader's grants are dropped")
  func retainedDropped() {
    let store = storeAfterFailover()
    store.dropRetainedGrants()
    #expect(store.count == 0 && !store.isRoutedHere(previous.handle))
    #expect(store.lease.isValid(now: .seconds(90)))
  }
}
