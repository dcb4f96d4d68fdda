import Synchronization
import Testing

@testable import Settings

@Suite struct LiveSettingsTests {
  private static func settings(_ more: String) throws -> NodeSettings {
    try NodeSettings.read(
      Array("role: mds\nstate_dir: /state\n\(more)\n".utf8), file: "mds.yml")
  }

  private struct Refusal: Error {}

  @Test("keys with an observer are applied on reload; other keys require a restart")
  func kinds() throws {
    let live = LiveSettings(try Self.settings("exports: [{path: /a, clients: 10.0.0.1}]"))
    let told = Mutex<[[String]]>([])
    live.onChange(of: ["exports"]) { settings in
      guard case .mds(let settings) = settings else { return }
      told.withLock { $0.append(settings.exports.map(\.path)) }
    }
    let next = try Self.settings("exports: [{path: /b, clients: 10.0.0.1}]\nlease_seconds: 30")
    #expect(try live.replace(with: next) == (["exports"], ["lease_seconds"]))
    #expect(live.settings == next)
    #expect(live.valuesInUse["lease_seconds"] == "90")
    let exports = next.values.filter { $0.key.hasPrefix("exports") }
    #expect(!exports.isEmpty && live.valuesInUse.filter { $0.key.hasPrefix("exports") } == exports)
    // The observer is not called again, and the key that needs a restart is still reported.
    #expect(try live.replace(with: next) == ([], ["lease_seconds"]))
    #expect(told.withLock { $0 } == [["/b"]])
  }

  @Test("a reload callback runs on every reload and learns whether its keys changed")
  func reviews() throws {
    let previous = try Self.settings("exports: [{path: /a, clients: 10.0.0.1}]")
    let live = LiveSettings(previous)
    let told = Mutex<[Bool]>([])
    live.onReload(of: ["exports"]) { _, isChanged in told.withLock { $0.append(isChanged) } }
    #expect(try live.replace(with: previous) == ([], []))
    #expect(
      try live.replace(with: try Self.settings("exports: [{path: /b, clients: 10.0.0.1}]")) == (
        ["exports"], []
      ))
    #expect(told.withLock { $0 } == [false, true])
  }

  @Test("a change that fails to apply keeps the old settings and is retried")
  func refused() throws {
    let previous = try Self.settings("exports: [{path: /a, clients: 10.0.0.1}]")
    let live = LiveSettings(previous)
    let isGood = Atomic(false)
    live.onChange(of: ["exports"]) { _ in
      if !isGood.load(ordering: .relaxed) { throw Refusal() }
    }
    let next = try Self.settings("exports: [{path: /b, clients: 10.0.0.1}]")
    #expect(throws: Refusal.self) { _ = try live.replace(with: next) }
    #expect(live.settings == previous)
    isGood.store(true, ordering: .relaxed)
    #expect(try live.replace(with: next) == (["exports"], []))
  }

  @Test(
    "a change to any MDS key is reported by name",
    arguments: [
      "listen: 0.0.0.0:1", "exports: [{path: /b, clients: 10.0.0.1}]", "lease_seconds: 30",
      "layouts: none",
      "placement: {min_file_bytes: 1KiB}", "locality: {rack: a}",
      "localities: [{cidr: 10.0.0.0/8, rack: a}]", "admin: {listen: '127.0.0.1:1'}",
      "limits: {connections: 5}", "log_level: debug", "advertise: 192.0.2.1",
      "placement: {max_distance: rack}",
    ])
  func names(line: String) throws {
    let exports = line.hasPrefix("exports") ? "" : "exports: [{path: /a, clients: 10.0.0.1}]\n"
    let before = try Self.settings("exports: [{path: /a, clients: 10.0.0.1}]")
    let after = try Self.settings(exports + line)
    #expect(after.keysChanged(since: before) == [String(line.prefix { $0 != ":" })])
    #expect(after.keysChanged(since: after) == [])
  }
}
