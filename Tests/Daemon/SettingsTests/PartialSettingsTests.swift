import Settings
import Synchronization
import Testing

@Suite struct PartialSettingsTests {
  private static func text(_ first: String, _ second: String, rest: String = "") -> [UInt8] {
    Array(
      """
      role: mds
      state_dir: /state
      exports: [{path: /a, clients: [\(first)]}, {path: /b, clients: [\(second)]}]
      \(rest)
      """.utf8)
  }

  @Test(
    "no mistake leaves an earlier list of clients in force",
    arguments: [
      (text("10.0.0.1", "10.0.0.2", rest: "log_level: typo"), ["/a 10.0.0.1", "/b 10.0.0.2"]),
      (text("10.0.0.1/33", "10.0.0.2"), ["/b 10.0.0.2", "/a waits"]),
      (text("10.0.0.1", "10.0.0.2", rest: "{"), ["/a waits", "/b waits"]),
    ])
  func mistakes(text: [UInt8], expected: [String]) throws {
    let previous = try NodeSettings.read(Self.text("10.0.0.0/8", "10.0.0.0/8"), file: "mds.yml")
    var found: [String] = []
    if case .mds(let settings)? = previous.adoptingExports(of: text) {
      found = settings.exports.map {
        "\($0.path) " + ($0.isSuspended ? "waits" : "\($0.clients[0].host)")
      }
    }
    #expect(found == expected)
  }

  @Test("a new entry with a mistake is suspended, so that no export around it exposes its files")
  func newEntry() throws {
    let previous = try NodeSettings.read(Self.text("10.0.0.1", "10.0.0.1"), file: "mds.yml")
    let text = "{role: mds, exports: [{path: /a, clients: ['*']}, {path: /a/b, clinets: []}]}"
    var suspended: [String] = []
    if case .mds(let settings)? = previous.adoptingExports(of: Array(text.utf8)) {
      suspended = settings.exports.filter(\.isSuspended).map(\.path)
    }
    #expect(suspended == ["/b", "/a/b"])
  }

  @Test("a component that fails does not hold up the later ones, which then see a change undone")
  func failingComponent() throws {
    let first = try NodeSettings.read(Self.text("10.0.0.1", "10.0.0.1"), file: "mds.yml")
    let second = try NodeSettings.read(Self.text("10.0.0.2", "10.0.0.2"), file: "mds.yml")
    let live = LiveSettings(first)
    let applied = Mutex(first)
    live.onReload(of: ["tls"]) { next, _ in if next == second { throw StartError("unreadable") } }
    live.onChange(of: ["exports"]) { next in applied.withLock { $0 = next } }
    #expect(throws: StartError.self) { try live.replace(with: second) }
    #expect(applied.withLock { $0 } == second)
    _ = try live.replace(with: first)
    #expect(applied.withLock { $0 } == first)
  }
}
