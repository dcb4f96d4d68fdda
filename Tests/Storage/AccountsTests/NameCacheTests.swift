import Dispatch
import Glibc
import Logging
import NFSv4
import NIOCore
import NIOPosix
import Support
import Synchronization
import Telemetry
import TestSupport
import Testing

@testable import Accounts

@Suite struct NameCacheTests {
  /// A name service and a clock that the test controls.
  private final class FakeService: Sendable {
    let groups = Mutex<[UInt32]?>([7])
    let lookups = Atomic<Int>(0)
    let now = Mutex(Instant.zero)
    let problems = ProblemTracker(logger: quiet)

    /// - Parameter gate: lookups block until it is signalled.
    func cache(users: Int = 100, gate: DispatchSemaphore? = nil) -> NameCache<UInt32, [UInt32]> {
      var limits = NameCache<UInt32, [UInt32]>.Limits()
      limits.entries = users
      limits.wait = gate == nil ? .seconds(60) : .zero
      return NameCache(
        limits: limits, problems: problems, failure: .groupLookupFailed,
        now: { self.now.withLock { $0 } }, subject: { "uid \($0)" },
        lookup: { _ in
          gate?.wait()
          self.lookups.add(1, ordering: .relaxed)
          return self.groups.withLock { $0 }
        })
    }
  }

  private let service = FakeService()

  @Test("a result is reused until it expires or the cache is invalidated")
  func expiry() throws {
    let cache = service.cache()
    #expect(try cache.value(for: 1) == [7])
    service.groups.withLock { $0 = [8] }
    #expect(try cache.value(for: 1) == [7])
    service.now.withLock { $0 += .seconds(60) }
    #expect(try cache.value(for: 1) == [8])
    service.groups.withLock { $0 = [9] }
    cache.invalidate()
    #expect(try cache.value(for: 1) == [9])
    let lookups = service.lookups.load(ordering: .relaxed)
    #expect(lookups == 3)
  }

  @Test("the number of cached users is bounded")
  func bound() throws {
    let cache = service.cache(users: 10)
    for uid: UInt32 in 0..<50 { _ = try cache.value(for: uid) }
    #expect(cache.count == 10)
  }

  @Test("a caller on an event loop gets NFS4ERR_DELAY instead of waiting for a lookup")
  func eventLoop() async throws {
    let cache = service.cache()
    await #expect(throws: Nfsstat4.NFS4ERR_DELAY) {
      try await MultiThreadedEventLoopGroup.singleton.next().submit { try cache.value(for: 1) }
        .get()
    }
  }

  @Test("a name service that hangs delays clients for a limited time and is reported")
  func hang() throws {
    let gate = DispatchSemaphore(value: 0)
    defer { gate.signal() }
    let cache = service.cache(gate: gate)
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try cache.value(for: 1) }
    service.now.withLock { $0 += .seconds(10) }
    #expect(try cache.value(for: 1) == nil)
    #expect(service.problems.active.map(\.kind) == ["name_lookup_failed"])
  }

  @Test("a failed lookup has no result, is reported, and is retried soon")
  func failure() throws {
    let cache = service.cache()
    service.groups.withLock { $0 = nil }
    #expect(try cache.value(for: 1) == nil)
    #expect(service.problems.active.map(\.subject) == ["uid 1"])
    service.groups.withLock { $0 = [7] }
    service.now.withLock { $0 += .seconds(5) }
    #expect(try cache.value(for: 1) == [7])
  }

  @Test("the system's name service knows root's group, and no groups of an unknown user")
  func system() {
    #expect(NameService.systemGroups(of: 0)?.contains(0) == true)
    #expect(NameService.systemGroups(of: 3_999_999_999) == [])
  }
}
