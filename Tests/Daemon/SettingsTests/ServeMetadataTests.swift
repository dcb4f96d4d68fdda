import Settings
import Testing

@Suite struct ServeMetadataTests {
  private static let served = "path: /srv, serve: {metadata: true}"

  private func text(_ exports: [String], _ more: String = "gossip: {key_file: /key}") -> String {
    let lines = exports.map { "  - {\($0)\($0.contains("clients") ? "" : ", clients: [::/0]")}\n" }
    return "role: mds\nstate_dir: /state\nexports:\n"
      + lines.joined().replacing("[::/0]", with: "['::/0']") + more
  }

  @Test("a second, writable export of the same directory is accepted")
  func accepted() throws {
    let exports = [Self.served, "path: /srv, pseudo: /rw, access: rw, serve: {metadata: no}"]
    let settings = try #require(try mds(text(exports)))
    #expect(settings.exports.map(\.serve.metadata) == [true, false])
    #expect(NodeSettings.mds(settings).values["exports[0].serve.metadata"] == "true")
  }

  @Test(
    "it is on by default, wherever clients can be referred to peers",
    arguments: [
      ("path: /srv", "gossip: {key_file: /key}", true),
      ("path: /srv, sec: [sys, krb5]", "gossip: {key_file: /key}", true),
      ("path: /srv, sec: [krb5]", "gossip: {key_file: /key}", false),
      ("path: /srv, serve: {peers: []}", "gossip: {key_file: /key}", false),
      ("path: /srv", "layouts: none\ngossip: {key_file: /key}", false), ("path: /srv", "", false),
    ])
  func byDefault(export: String, more: String, isOn: Bool) throws {
    #expect(try mds(text([export], more))?.exports.map(\.serve.metadata) == [isOn])
  }

  @Test(
    "by default, no path below /.direct leads past an outer export",
    arguments: ["sec: [krb5]", "serve: {peers: []}", "serve: {metadata: false}"])
  func enclosed(outer: String) throws {
    let exports = ["path: /home/pub", "path: /home, \(outer)", "path: /homes"]
    #expect(try mds(text(exports))?.exports.map(\.serve.metadata) == [false, false, true])
  }

  @Test("an export at the root and nested exports are accepted")
  func nested() {
    let exports = ["/", "/a", "/a/b/c"].map { Self.served + ", pseudo: " + $0 }
    #expect(problems(text(exports)).isEmpty)
  }

  @Test("an export that admits no peer is rejected with the reason")
  func rejected() {
    let reason = "admits no peer"
    let found = problems(text(["path: /srv, serve: {metadata: true, peers: []}"]))
    #expect(found.count == 1)
    #expect(found.allSatisfy { $0.contains("exports[0].serve.metadata") && $0.contains(reason) })
  }

  @Test("it needs peers", arguments: ["", "layouts: none\ngossip: {key_file: /key}"])
  func withoutPeers(more: String) {
    #expect(problems(text([Self.served], more)).map { $0.contains("cannot register") } == [true])
  }

  @Test("pseudo paths below /.direct are reserved")
  func reserved() {
    let found = problems(text(["path: /srv, pseudo: /.direct/a"]))
    #expect(found.map { $0.contains("reserved") } == [true])
  }
}
