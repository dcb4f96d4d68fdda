import NFSv4
import NIOCore
import Testing

@testable import Exports
@testable import Linux
@testable import LocalDisk
@testable import TestTree

@Suite struct LookupCacheTests {
  private static let second: Int64 = 1_000_000_000
  private static let now = 1000 * second

  private func question(_ name: String, uid: UInt32 = 1) -> LookupKey {
    let export = ExportDefinition(path: "/", pseudo: "/", squash: .none)
    return LookupKey(
      directory: FileIdentity(mountID: 0, inode: 7, birthSeconds: 0, birthNanoseconds: 0),
      device: 1, exportID: 1,
      caller: CallerIdentity(.sys(uid: uid, gid: uid, gids: []), export.clients[0]),
      name: Array(name.utf8))
  }

  private func handle(_ name: String) -> NfsFh4 { NfsFh4(ByteBuffer(string: name)) }

  private func record(_ name: String, in lookups: inout LookupCache, at now: Int64) {
    let began = lookups.begin(mountsHaveChanged: false)
    lookups.insert(handle(name), for: question(name), changed: 0, now: now, since: began)
  }

  @Test("names stay cached while their directory is looked up at least once a second")
  func visits() {
    var lookups = LookupCache(limit: 10)
    record("a", in: &lookups, at: Self.now)
    record("b", in: &lookups, at: Self.now + Self.second / 2)
    let later = Self.now + Self.second + 1
    #expect(lookups.value(for: question("a"), changed: 0, now: later) == handle("a"))
    #expect(lookups.value(for: question("a", uid: 2), changed: 0, now: later) == nil)
    #expect(lookups.value(for: question("a"), changed: 1, now: later) == nil)
    #expect(lookups.value(for: question("c"), changed: 0, now: later) == nil)
    #expect(lookups.value(for: question("a"), changed: 0, now: later + Self.second) == nil)
    record("c", in: &lookups, at: later + Self.second)
    #expect(lookups.value(for: question("a"), changed: 0, now: later + Self.second) != nil)
  }

  @Test("a caller's right to search an unchanged directory is cached for exactly one second")
  func lifetime() {
    var lookups = LookupCache(limit: 10)
    record("a", in: &lookups, at: Self.now)
    let end: Int64 = Self.now + Self.second
    #expect(lookups.value(for: question("a"), changed: 0, now: Self.now) == handle("a"))
    #expect(lookups.value(for: question("a"), changed: 0, now: end - 1) == handle("a"))
    #expect(lookups.value(for: question("a"), changed: 0, now: end) == nil)
  }

  @Test("a mount invalidates all cached names, including lookups in progress")
  func mounted() {
    var lookups = LookupCache(limit: 10)
    record("a", in: &lookups, at: Self.now)
    let before = lookups.begin(mountsHaveChanged: false)
    let began = lookups.begin(mountsHaveChanged: true)
    lookups.insert(handle("a"), for: question("a"), changed: 0, now: Self.now, since: before)
    lookups.insert(handle("b"), for: question("b"), changed: 0, now: Self.now, since: began)
    #expect(lookups.value(for: question("a"), changed: 0, now: Self.now) == nil)
    #expect(lookups.value(for: question("b"), changed: 0, now: Self.now) == handle("b"))
  }

  @Test("a new mount is detected", .needsRoot, .needs(.tmpfs))
  func watch() throws {
    let fixture = try TreeFixture()
    try fixture.directory("d")
    let watch = MountWatch()
    let mounted = try #require(TestMount("tmpfs", on: fixture.path("d")))
    #expect(watch.haveChanged)
    withExtendedLifetime(mounted) {}
  }
}
