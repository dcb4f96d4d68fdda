import Dispatch
import Glibc
import Logging
import NFSv4
import NIOCore
import NIOPosix
import Synchronization
import Telemetry
import TestSupport
import Testing
import Support

@testable import PosixVFS

@Suite struct GroupCacheTests {
  /// A name service and a clock that the test controls.
  private final class NameService: Sendable {
    let groups = Mutex<[UInt32]?>([7])
    let lookups = Atomic<Int>(0)
    let now = Mutex(Instant.zero)
    let problems = ProblemTracker(logger: quiet)

    /// - Parameter gate: lookups block until it is signalled.
    func cache(users: Int = 100, gate: DispatchSemaphore? = nil) -> GroupCache {
      var limits = GroupCache.Limits()
      limits.users = users
      limits.wait = gate == nil ? .seconds(60) : .zero
      return GroupCache(
        limits: limits, problems: problems, now: { self.now.withLock { $0 } },
        lookup: { _ in
          gate?.wait()
          self.lookups.add(1, ordering: .relaxed)
          return self.groups.withLock { $0 }
        })
    }
  }

  private let service = NameService()

  @Test("a result is reused until it expires or the cache is invalidated")
  func expiry() throws {
    let cache = service.cache()
    #expect(try cache.groups(of: 1) == [7])
    service.groups.withLock { $0 = [8] }
    #expect(try cache.groups(of: 1) == [7])
    service.now.withLock { $0 += .seconds(60) }
    #expect(try cache.groups(of: 1) == [8])
    service.groups.withLock { $0 = [9] }
    cache.invalidate()
    #expect(try cache.groups(of: 1) == [9])
    let lookups = service.lookups.load(ordering: .relaxed)
    #expect(lookups == 3)
  }

  @Test("the number of cached users is bounded")
  func bound() throws {
    let cache = service.cache(users: 10)
    for uid: UInt32 in 0..<50 { _ = try cache.groups(of: uid) }
    #expect(cache.count == 10)
  }

  @Test("a caller on an event loop gets NFS4ERR_DELAY instead of waiting for a lookup")
  func eventLoop() async throws {
    let cache = service.cache()
    await #expect(throws: Nfsstat4.NFS4ERR_DELAY) {
      try await MultiThreadedEventLoopGroup.singleton.next().submit { try cache.groups(of: 1) }
        .get()
    }
  }

  @Test("a name service that hangs delays clients for a limited time and is reported")
  func hang() throws {
    let gate = DispatchSemaphore(value: 0)
    defer { gate.signal() }
    let cache = service.cache(gate: gate)
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try cache.groups(of: 1) }
    service.now.withLock { $0 += .seconds(10) }
    #expect(try cache.groups(of: 1).isEmpty)
    #expect(service.problems.active.map(\.kind) == ["group_lookup_failed"])
  }

  @Test("a failed lookup grants no groups, is reported, and is retried soon")
  func failure() throws {
    let cache = service.cache()
    service.groups.withLock { $0 = nil }
    #expect(try cache.groups(of: 1).isEmpty)
    #expect(service.problems.active.map(\.subject) == ["uid 1"])
    service.groups.withLock { $0 = [7] }
    service.now.withLock { $0 += .seconds(5) }
    #expect(try cache.groups(of: 1) == [7])
  }

  @Test("the system's name service knows root's group, and no groups of an unknown user")
  func system() {
    #expect(GroupCache.systemGroups(of: 0)?.contains(0) == true)
    #expect(GroupCache.systemGroups(of: 3_999_999_999) == [])
  }
}
