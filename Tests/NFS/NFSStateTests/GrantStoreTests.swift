import Dispatch
import NFSState
import NFSv4
import NIOCore
import NIOPosix
import Synchronization
import Testing

@Suite struct GrantStoreTests {
  private let previous = GrantKey(
    client: 1, stateid: StateidOther(high: 1, low: 1),
    handle: NfsFh4(ByteBuffer(bytes: [0, 0, 0, 0, 0, 0, 0, 1, 9])), principal: .none,
    isPrivileged: true)

  /// Returns a store that received the grant `previous` under a 20 s lease, and registered with a
  /// new leader after 6 s.
  private func storeAfterFailover() -> GrantStore {
    let store = GrantStore(loops: [], lease: LeaseClock())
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
    store.dropRetainedGrants {}
    #expect(store.count == 0 && !store.isRoutedHere(previous.handle))
    #expect(store.lease.isValid(now: .seconds(90)))
  }

  @Test("a revocation is acknowledged only after all replies under the grant are done")
  func answersInProgress() async throws {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
    let store = GrantStore(loops: Array(group.makeIterator()), lease: LeaseClock())
    let (answering, mayEnd) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
    let hasReply = Atomic<Bool>(false)
    // Simulate a READ that has found its grant and is still replying.
    group.next().execute {
      answering.signal()
      mayEnd.wait()
      hasReply.store(true, ordering: .sequentiallyConsistent)
    }
    let wasAnswered = await withCheckedContinuation { continuation in
      DispatchQueue.global().async {
        answering.wait()
        store.revoke([.all])
        store.afterReplies(on: []) {
          continuation.resume(returning: hasReply.load(ordering: .sequentiallyConsistent))
        }
        mayEnd.signal()
      }
    }
    #expect(wasAnswered)
    try await group.shutdownGracefully()
  }

  @Test("the 2,000th revocation uses no more stack than the first")
  func constantStackDepth() async throws {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let store = GrantStore(loops: Array(group.makeIterator()), lease: LeaseClock())
    let addresses = Mutex<[Int]>([])
    store.setSender { _, _, done in
      var local = 0
      let address = withUnsafeMutablePointer(to: &local) { Int(bitPattern: $0) }
      addresses.withLock { $0.append(address) }
      done()
    }
    for _ in 0..<2000 {
      await withCheckedContinuation { continuation in
        store.afterReplies(on: []) { continuation.resume() }
      }
    }
    let growthBytes = addresses.withLock { ($0.max() ?? 0) - ($0.min() ?? 0) }
    #expect(growthBytes < 4096)
    try await group.shutdownGracefully()
  }
}
