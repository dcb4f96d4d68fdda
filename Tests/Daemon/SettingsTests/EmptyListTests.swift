import Testing

@testable import Settings

@Suite struct EmptyListTests {
  private func mds(_ more: String = "", serve: String = "{}") throws -> NodeSettings {
    let text = """
      role: mds
      state_dir: /s
      exports: [{path: /e, clients: [10.0.0.0/8], serve: \(serve)}]
      \(more)
      """
    return try NodeSettings.read(Array(text.utf8), file: "mds.yml")
  }

  private func peer(_ more: String = "", gossip: String = "") throws -> NodeSettings {
    let text = """
      role: peer
      mds: m
      cache: {path: /c, bytes: 1GiB}
      gossip: {key_file: /k\(gossip)}
      \(more)
      """
    return try NodeSettings.read(Array(text.utf8), file: "peer.yml")
  }

  @Test("an empty list equals a missing key where the default is no entries")
  func sameAsDefault() throws {
    #expect(try mds("localities: []", serve: "{include: [], exclude: []}").values == mds().values)
    #expect(try peer("advertise: []", gossip: ", seeds: []").values == peer().values)
  }

  @Test("an empty list of peers admits no peer")
  func noPeers() throws {
    guard case .mds(let settings) = try mds(serve: "{peers: []}") else {
      Issue.record("not the settings of a metadata server")
      return
    }
    #expect(!settings.exports[0].serve.admits(peer: [10, 0, 0, 1]))
  }
}
