import Testing

@testable import Settings

extension ConfigurationGuide.Role {
  /// The reference with its commented-out sample values enabled.
  /// - Parameter hasFiler: whether the export has the keys of a filer or those of a local path.
  func referenceWithSamples(hasFiler: Bool = false) -> String {
    let others =
      hasFiler
      ? /(?m)^    (?:path|mountpoint|clients|access|secure|sec|xprtsec|squash|anon.id|async): .*$/
      : /(?m)^    (?:filer\w*|local_locks|clients_from): .*$/
    return reference.replacing(/(?m)^( *)# ([a-z_]+: (?:\S+|\[.*\]))$/) { "\($0.1)\($0.2)" }
      .replacing(others, with: "")
  }
}

@Suite struct ConfigurationGuideTests {
  @Test(
    "the guide documents every configuration key and no others",
    arguments: [
      ConfigurationGuide.Role.mds, .peer,
    ])
  func complete(role: ConfigurationGuide.Role) throws {
    let keys = try [false, true].map(role.referenceWithSamples).flatMap {
      try NodeSettings.read(Array($0.utf8), file: "example").values.keys
    }
    // `exports[0].path` is explained as `exports.path`.
    let used = Set(keys.map { $0.replacing(/\[\d+\]/, with: "") })
    let explained = Set(ConfigurationGuide.all.filter { $0.role == role }.map(\.key))
    let missing = used.filter { key in !explained.contains { key == $0 || key.hasPrefix($0 + ".") }
    }
    #expect(missing.isEmpty)
    let unused = explained.filter { key in !used.contains { $0 == key || $0.hasPrefix(key + ".") } }
    #expect(unused.isEmpty)
  }

  @Test("the examples differ from the defaults only in keys that every site must fill in")
  func examplesAreDefaults() throws {
    let minimal: [ConfigurationGuide.Role: String] = [
      .mds: """
      role: mds
      exports: [{path: /srv/images, pseudo: /images, clients: [127.0.0.1]}]
      state_dir: /var/lib/p2pnfs
      gossip: {key_file: /etc/p2pnfs/key}
      """,
      .peer: """
      role: peer
      mds: mds.example.org
      cache: {path: /var/cache/p2pnfs, bytes: 100GiB}
      gossip: {key_file: /etc/p2pnfs/key}
      """,
    ]
    for (role, text) in minimal {
      let defaults = try NodeSettings.read(Array(text.utf8), file: "minimal").values
      for file in [role.example, role.reference] {
        let values = try NodeSettings.read(Array(file.utf8), file: "example").values
        let differences = Set(values.keys).union(defaults.keys).filter {
          values[$0] != defaults[$0]
        }
        #expect(differences.isEmpty, "\(role)")
      }
    }
  }

  @Test("a comment documents the next key, including list items and commented-out keys")
  func entries() {
    let text = """
      # About the file.

      # The list.
      list:
        - # The first.
          path: /a
          # The second: of two
          # lines.
          more: [1, 2]
      # Not set.
      # token: x
      plain: 1
      """
    let entries = ConfigurationGuide.entries(text, .mds)
    #expect(entries.map(\.key) == ["list", "list.path", "list.more", "token"])
    #expect(
      entries.map(\.text) == ["The list.", "The first.", "The second: of two\nlines.", "Not set."])
  }
}

@Suite struct SettingsValuesTests {
  @Test("effective values include defaults and use configuration syntax")
  func values() throws {
    let text = "role: peer\nmds: m\ncache: {path: /c, bytes: 1GiB}\ngossip: {key_file: /k}\n"
    let values = try NodeSettings.read(Array(text.utf8), file: "x").values
    #expect(values["mds"] == "m:2049")
    #expect(values["cache.bytes"] == "1GiB")
    #expect(values["cache.block_bytes"] == "256KiB")
    #expect(values["locality.rack"] == nil)
  }
}
