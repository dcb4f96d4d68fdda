import Foundation
import Placement
import Settings
import Support
import TestSupport
import Testing

@Suite struct NodeSettingsTests {
  // MARK: - Valid configurations

  @Test("a peer accepts a list of metadata servers, but not an empty one")
  func serverList() throws {
    let settings = try peer(Minimal.peer.replacing("mds.example", with: "[a, '[::1]:7']"))
    #expect(settings?.mdsText == "a:2049, [::1]:7")
    #expect(problems(Minimal.peer.replacing("mds.example", with: "[]")).count == 1)
  }

  @Test("every file in Configs loads", arguments: Configs.all)
  func shippedFilesLoad(_ file: String) throws {
    do {
      _ = try NodeSettings.load(file: Configs.directory + file)
    } catch {
      Issue.record("\(error)")
    }
  }

  @Test("there are files in Configs for both roles and for a local pair")
  func shippedFilesExist() {
    #expect(
      Set(Configs.all).isSuperset(of: [
        "mds.yml", "peer.yml", "cluster-local/mds.yml", "cluster-local/peer.yml",
      ]))
  }

  @Test("a minimal metadata server has every default")
  func mdsDefaults() throws {
    let settings = try #require(try mds(Minimal.mds))
    #expect(settings.listen == Endpoint(host: "0.0.0.0", port: 2049))
    #expect(settings.admin.listen == Endpoint(host: "127.0.0.1", port: 9701))
    #expect(settings.gossip.listen == Endpoint(host: "0.0.0.0", port: 7946))
    #expect(settings.gossip.keyFile == nil)
    #expect(settings.gossip.preset == .lan)
    #expect(settings.leaseSeconds == 90)
    #expect(settings.layouts == .files)
    #expect(settings.placement.policy.effective(\.minFileBytes) == 0)
    #expect(settings.placement.policy.effective(\.firstReadBytes) == 16_384)
    #expect(settings.limits.connections == 131_072)
    #expect(settings.logLevel == .notice)
    #expect(settings.localities.isEmpty)
    let export = try #require(settings.exports.first)
    #expect(export.pseudo == "/srv")
    #expect(export.defaults.access == .readOnly)
    #expect(export.defaults.squash == .root)
    #expect(export.accessTimes == .storage)
    #expect(export.options(of: [192, 0, 2, 1]) != nil)
    #expect(export.options(of: HostAddress(Array(repeating: 7, count: 16))) != nil)
    #expect(export.serve.allows("any/file", bytes: .max))
    #expect(export.serve.admits(peer: [192, 0, 2, 1]))
  }

  @Test("a minimal peer has every default")
  func peerDefaults() throws {
    let settings = try #require(try peer(Minimal.peer))
    #expect(settings.mds == [Endpoint(host: "mds.example", port: 2049)])
    #expect(settings.listen == Endpoint(host: "0.0.0.0", port: 2049))
    #expect(settings.advertise.isEmpty)
    #expect(settings.serve)
    #expect(settings.cache.bytes == 1 << 30)
    #expect(settings.cache.blockBytes == 256 << 10)
    #expect(settings.cache.memoryBytes == NodeSize.local.cacheMemoryBytes)
    #expect(settings.cache.freeSpaceFloorBytes == 1 << 30)
    #expect(settings.limits.egressBytesPerSecond == nil)
    #expect(settings.locality == LocalitySettings())
    #expect(settings.gossip.seeds.isEmpty)
    #expect(settings.keyFile == "/etc/p2pnfs/key")
  }

  @Test("the complete MDS example is parsed to the values it specifies")
  func mdsComplete() throws {
    let text = ConfigurationGuide.Role.mds.referenceWithSamples()
    guard case .mds(let settings) = try NodeSettings.read(Array(text.utf8), file: "mds.yml")
    else {
      Issue.record("another role")
      return
    }
    let export = try #require(settings.exports.first)
    #expect(export.path == "/srv/images")
    #expect(export.pseudo == "/images")
    #expect(export.options(of: [127, 0, 0, 1]) != nil)
    #expect(export.options(of: [10, 255, 0, 1]) == nil)
    #expect(export.serve.maxBytes == 1 << 40)
    #expect(export.serve.allows("lib/libc.so", bytes: 5))
    #expect(!export.serve.allows("lib/tls.key", bytes: 5))
    #expect(!export.serve.allows("lib/libc.so", bytes: 1 << 41))
    #expect(export.serve.admits(peer: [10, 1, 200, 1]))
    #expect(!export.serve.admits(peer: [10, 2, 0, 1]))
    #expect(settings.localities.locality(of: [10, 1, 7, 9])?.rack == "a7")
    #expect(settings.localities.locality(of: [10, 1, 8, 9]) == LocalitySettings(zone: "a"))
    #expect(settings.localities.locality(of: [10, 3, 0, 1]) == nil)
  }

  @Test("one advertised address needs no list, and a list is kept in order")
  func advertise() throws {
    #expect(
      try peer(Minimal.peer + "\nadvertise: 192.0.2.7")?.advertise.map(\.description)
        == ["192.0.2.7"])
    #expect(
      try peer(Minimal.peer + "\nadvertise: ['[2001:db8::7]:99', 192.0.2.7:88]")?.advertise
        .map(\.description) == ["[2001:db8::7]:99", "192.0.2.7:88"])
  }

  @Test("a leading byte order mark is ignored")
  func mark() throws {
    let text = "\u{feff}role: mds\nstate_dir: /s\nexports: [{path: /a, clients: 10.0.0.1}]\n"
    let settings = try NodeSettings.read(Array(text.utf8), file: "mds.yml")
    #expect(settings.values["state_dir"] == "/s")
  }

  @Test("a lease may be written as a duration", arguments: ["120", "120s", "2m", "'120'"])
  func leaseDuration(_ text: String) throws {
    #expect(try mds(Minimal.mds + "\nlease_seconds: \(text)")?.leaseSeconds == 120)
  }

  @Test("a configuration has a one-line summary")
  func summary() throws {
    let mds = try NodeSettings.read(Array(Minimal.mds.utf8), file: "node.yml")
    #expect(mds.summary == "role mds, serves /srv on 0.0.0.0:2049")
    #expect(mds.keyFile == nil)
    let peer = try NodeSettings.read(Array(Minimal.peer.utf8), file: "node.yml")
    #expect(
      peer.summary == "role peer, MDS mds.example:2049, serves on 0.0.0.0:2049, cache size 1GiB")
    #expect(peer.keyFile == "/etc/p2pnfs/key")
  }

  @Test("the error for a placement section that is not a mapping lists its keys")
  func noPlacement() {
    let keys =
      Policy.Knob.allCases.map { ", '\($0.name)'" }.joined()
    let expected =
      "node.yml:5: placement: found a list, expected a mapping with 'max_distance'" + keys
    #expect(problems(Minimal.mds + "\nplacement: [3]") == [expected])
  }

  @Test("the same placement section is valid for both roles")
  func placement() throws {
    let text = "\nplacement: {min_file_bytes: 1KiB, direct_load: 2.5, hedge_after: 1s}"
    let section = try mds(Minimal.mds + text)?.placement
    #expect(section == (try peer(Minimal.peer + text)?.placement))
    var policy = Policy()
    policy.minFileBytes = 1024
    policy.directLoad = 2.5
    policy.hedgeAfter = .seconds(1)
    #expect(section?.policy == policy)
    let values = try NodeSettings.read(Array((Minimal.mds + text).utf8), file: "x").values
    #expect(values["placement.hedge_after"] == "1s")
    #expect(values["placement.upload_slots"] == "4")
  }

  // MARK: - Invalid values

  @Test(
    "an invalid MDS setting is reported with its line and key",
    arguments: [
      (
        "listen: 2049",
        "listen: invalid value '2049', expected HOST:PORT, such as 0.0.0.0:2049, "
          + "\"[::]:2049\", or port 0 for any"
      ),
      (
        "listen: 0.0.0.0:65536",
        "listen: invalid value '0.0.0.0:65536', expected HOST:PORT, such as 0.0.0.0:2049, "
          + "\"[::]:2049\", or port 0 for any"
      ),
      (
        "listen: '::1:2049'",
        "listen: invalid value '::1:2049', expected HOST:PORT, such as 0.0.0.0:2049, "
          + "\"[::]:2049\", or port 0 for any"
      ),
      (
        "listen: 300.1.1.1:2049",
        "listen: invalid value '300.1.1.1:2049', expected HOST:PORT, such as 0.0.0.0:2049, "
          + "\"[::]:2049\", or port 0 for any"
      ),
      (
        "lease_seconds: 4",
        "lease_seconds: invalid value '4', expected whole seconds from 5 to 3600, such as "
          + "90 or 2m"
      ),
      (
        "lease_seconds: 5500ms",
        "lease_seconds: invalid value '5500ms', expected whole seconds from 5 to 3600, such "
          + "as 90 or 2m"
      ),
      (
        "lease_seconds: [90]",
        "lease_seconds: found a list, expected whole seconds from 5 to 3600, such as 90 or "
          + "2m"
      ),
      ("layouts: blocks", "layouts: invalid value 'blocks', expected one of 'files', 'none'"),
      (
        "layouts: flexfiles",
        "layouts: invalid value 'flexfiles', expected 'files' or 'none' (flexfiles is not "
          + "supported yet)"
      ),
      (
        "layouts: files",
        "layouts: invalid value 'files', expected 'none', because peers cannot register "
          + "without gossip.key_file"
      ),
      (
        "placement: {upload_slots: 65}",
        "placement.upload_slots: invalid value '65', expected 1 to 64"
      ),
      (
        "placement: {upload_slots: 2.5}",
        "placement.upload_slots: invalid value '2.5', expected 1 to 64"
      ),
      (
        "placement: {hedge_after: 300}",
        "placement.hedge_after: invalid value '300', expected 10ms to 60s"
      ),
      (
        "placement: {min_file_bytes: 64K}",
        "placement.min_file_bytes: invalid value '64K', expected a size of at least 0, such "
          + "as 64KiB"
      ),
      (
        "localities: [{cidr: 10.0.0.0/33, zone: a}]",
        "localities[0].cidr: invalid value '10.0.0.0/33', expected a range such as "
          + "10.0.0.0/8 or 2001:db8::/32, or one address"
      ),
      (
        "localities: [{cidr: 10.1.2.3/8, zone: a}]",
        "localities[0].cidr: invalid value '10.1.2.3/8', expected a network address without "
          + "host bits, such as 10.0.0.0/8"
      ),
      (
        "localities: [{zone: a}]",
        "localities[0].cidr is required (a range such as 10.0.0.0/8 or 2001:db8::/32, or "
          + "one address)"
      ),
      (
        "localities: [{cidr: 10.0.0.0/8}]",
        "localities[0].zone is required (at least one of 'zone', 'rack', 'node')"
      ),
      (
        "localities: {cidr: 10.0.0.0/8}",
        "localities: found a mapping, expected a list of 0 to 10000 mappings with 'cidr', "
          + "'zone', 'rack', 'node'"
      ),
      (
        "localities: [10.0.0.0/8]",
        "localities[0]: invalid value '10.0.0.0/8', expected a mapping with 'cidr', 'zone', "
          + "'rack', 'node'"
      ),
      (
        "gossip: {key_file: key}",
        "gossip.key_file: invalid value 'key', expected the absolute path of a key file; "
          + "create one with `p2pnfs key new --output FILE`"
      ),
      (
        "gossip: {seeds: [a:1]}",
        "gossip.seeds: unknown key, expected one of 'listen', 'key_file', 'preset'"
      ),
      (
        "gossip: {preset: fast}",
        "gossip.preset: invalid value 'fast', expected one of 'lan', 'wan', 'local'"
      ),
      (
        "admin: {listen: ''}",
        "admin.listen: invalid value '', expected HOST:PORT, such as 127.0.0.1:9701, "
          + "\"[::]:2049\", or port 0 for any"
      ),
      (
        "limits: {connections: 0}",
        "limits.connections: invalid value '0', expected a number from 1 to 1000000"
      ),
      (
        "limits: {connections: 1.5}",
        "limits.connections: invalid value '1.5', expected a number from 1 to 1000000"
      ),
      (
        "log_level: loud",
        "log_level: invalid value 'loud', expected one of 'trace', 'debug', 'info', "
          + "'notice', 'warning', 'error', 'critical'"
      ),
      ("lisen: 0.0.0.0:1", "lisen: unknown key, expected 'listen'"),
      ("Lease-Seconds: 9", "Lease-Seconds: unknown key, expected 'lease_seconds'"),
      (
        "colour: red",
        "colour: unknown key, expected one of 'role', 'listen', 'advertise', 'exports', "
          + "'state_dir', 'lease_seconds', 'layouts', 'placement', 'locality', 'localities', "
          + "'peer_addresses', 'failover', 'second_port', 'trial', 'gossip', 'tls', 'kerberos', "
          + "'admin', 'limits', 'log_level', 'log_format'"
      ),
      (
        "state_dir: /other",
        "state_dir: duplicate key (first on line 2)"
      ),
    ])
  func badMdsValue(_ line: String, _ expected: String) {
    #expect(problems(Minimal.mds + "\n\(line)\n") == ["node.yml:5: \(expected)"])
  }

  @Test(
    "an invalid export setting is reported with its line, index and key",
    arguments: [
      ("access: write", "access: invalid value 'write', expected one of 'ro', 'rw'"),
      ("access: r", "access: invalid value 'r', expected one of 'ro', 'rw'"),
      ("squash: no", "squash: invalid value 'no', expected one of 'root', 'all', 'none'"),
      (
        "pseudo: images",
        "pseudo: invalid value 'images', expected the absolute path clients mount, such as "
          + "/images"
      ),
      (
        "pseudo: /a/../b",
        "pseudo: invalid value '/a/../b', expected a path without '.' or '..' components"
      ),
      (
        "clients: []",
        "clients: found an empty list, expected 1 to 10000 entries, each "
          + "an address, a range such as 10.0.0.0/8, a host name or a @netgroup"
      ),
      (
        "clients:  # - 10.0.0.0/8",
        "clients is required (the client addresses that may use this export, such as "
          + "[10.0.0.0/8], or [0.0.0.0/0, \"::/0\"] for all hosts)"
      ),
      (
        "clients: [10.0.0.1, 10.0.0.256]",
        "clients[1]: invalid value '10.0.0.256', expected "
          + "an address, a range such as 10.0.0.0/8, a host name or a @netgroup"
      ),
      (
        "clients: [10.0.0.1, [10.0.0.2]]",
        "clients[1]: found a list, expected "
          + "an address, a range such as 10.0.0.0/8, a host name or a @netgroup"
      ),
      (
        "clients: [10.0.0.*]",
        "clients[0]: invalid value '10.0.0.*', expected "
          + "an address, a range such as 10.0.0.0/8, a host name or a @netgroup"
      ),
      (
        "clients: [~]",
        "clients[0]: found nothing, expected "
          + "an address, a range such as 10.0.0.0/8, a host name or a @netgroup"
      ),
      (
        "serve: {include: ['[a']}",
        "serve.include[0]: invalid value '[a', expected a pattern such as \"lib/**/*.so*\""
      ),
      (
        "serve: {peers: [everyone]}",
        "serve.peers[0]: invalid value 'everyone', expected a range such as 10.0.0.0/8 or "
          + "2001:db8::/32, or one address"
      ),
      (
        "serve: {max_size: 0}",
        "serve.max_size: invalid value '0', expected a size of at least 1, such as 4GiB"
      ),
      (
        "serve: {max_size: 9999999TiB}",
        "serve.max_size: invalid value '9999999TiB', expected a size of at least 1, such as "
          + "4GiB"
      ),
      (
        "serve: {max_size: -1}",
        "serve.max_size: invalid value '-1', expected a size of at least 1, such as 4GiB"
      ),
      ("serve: {exlude: ['*.o']}", "serve.exlude: unknown key, expected 'exclude'"),
      ("path: /again", "path: duplicate key (first on line 4)"),
    ])
  func badExportValue(_ line: String, _ expected: String) {
    let start = "role: mds\nstate_dir: /s\nexports:\n  - path: /srv\n"
    let clients = line.hasPrefix("clients") ? "" : "    clients: 10.0.0.1\n"
    #expect(
      problems(start + "    \(line)\n" + clients) == ["node.yml:5: exports[0].\(expected)"])
  }

  @Test(
    "an invalid peer setting is reported with its line and key",
    arguments: [
      (
        "advertise: host",
        "advertise: invalid value 'host', expected ADDRESS or ADDRESS:PORT, such as "
          + "192.0.2.7:2049 or \"[2001:db8::7]:2049\""
      ),
      (
        "advertise: [192.0.2.7, '0.0.0.0:2049']",
        "advertise[1]: invalid value '0.0.0.0:2049', expected ADDRESS or ADDRESS:PORT, such "
          + "as 192.0.2.7:2049 or \"[2001:db8::7]:2049\""
      ),
      (
        "advertise: [\((1...9).map { "192.0.2.\($0)" }.joined(separator: ", "))]",
        "advertise: found a list of 9 entries, expected 0 to 8 entries, each ADDRESS or "
          + "ADDRESS:PORT, such as 192.0.2.7:2049 or \"[2001:db8::7]:2049\""
      ),
      (
        "advertise: [192.0.2.7:0]",
        "advertise[0]: invalid value '192.0.2.7:0', expected ADDRESS or ADDRESS:PORT, such "
          + "as 192.0.2.7:2049 or \"[2001:db8::7]:2049\""
      ),
      ("serve: maybe", "serve: invalid value 'maybe', expected true or false"),
      ("serve: {}", "serve: found a mapping, expected true or false"),
      ("locality: {zone: ''}", "locality.zone: invalid value '', expected a name"),
      (
        "locality: {row: 1}",
        "locality.row: unknown key, expected one of 'zone', 'rack', 'node'"
      ),
      (
        "limits: {egress_bytes_per_second: 0}",
        "limits.egress_bytes_per_second: invalid value '0', expected a size of at least "
          + "64KiB, such as 500MB"
      ),
      (
        "exports: []",
        "exports: unknown key, expected one of 'role', 'mds', 'listen', 'advertise', "
          + "'serve', 'cache', 'placement', 'locality', 'limits', 'gossip', 'tls', 'kerberos', "
          + "'admin', 'log_level', 'log_format', 'runtime_dir'"
      ),
    ])
  func badPeerValue(_ line: String, _ expected: String) {
    #expect(problems(Minimal.peer + "\n\(line)\n") == ["node.yml:5: \(expected)"])
  }

  @Test(
    "an invalid cache setting is reported with its line and key",
    arguments: [
      (
        "block_bytes: 100KiB",
        "block_bytes: invalid value '100KiB', expected a power of two from 64KiB to 1MiB"
      ),
      (
        "block_bytes: 32KiB",
        "block_bytes: invalid value '32KiB', expected a power of two from 64KiB to 1MiB"
      ),
      (
        "block_bytes: 2MiB",
        "block_bytes: invalid value '2MiB', expected a power of two from 64KiB to 1MiB"
      ),
      (
        "memory_bytes: much",
        "memory_bytes: invalid value 'much', expected a size of at least 0, such as 512MiB"
      ),
      (
        "free_space_floor: 5%",
        "free_space_floor: invalid value '5%', expected a size of at least 0, such as 1GiB"
      ),
    ])
  func badCacheValue(_ line: String, _ expected: String) {
    let text = """
      role: peer
      mds: mds.example
      gossip: {key_file: /etc/p2pnfs/key}
      cache:
        path: /var/cache/p2pnfs
        bytes: 1GiB
        \(line)
      """
    #expect(problems(text) == ["node.yml:7: cache.\(expected)"])
  }

  // MARK: - Missing keys

  @Test("a missing key is reported on the line of its parent mapping")
  func missingKeys() {
    #expect(
      problems(
        "# a comment\nrole: mds\nexports:\n  - {pseudo: /a, clients: 10.0.0.1}\n  - path:\n"
          + "    clients: 10.0.0.1\n") == [
          "node.yml:2: state_dir is required (the absolute path of a directory, such as "
            + "/var/lib/p2pnfs)",
          "node.yml:4: exports[0].path is required (the absolute path of a directory, such "
            + "as /srv/images)",
          "node.yml:5: exports[1].path is required (the absolute path of a directory, such "
            + "as /srv/images)",
        ])
    #expect(
      problems("role: peer\ncache:\n  bytes: 16MiB\n") == [
        "node.yml:1: mds is required (the metadata server as HOST or HOST:PORT, port 1 to "
          + "65535 (default 2049))",
        "node.yml:1: gossip.key_file is required (the absolute path of a key file; create "
          + "one with `p2pnfs key new --output FILE`)",
        "node.yml:2: cache.path is required (the absolute path of a directory, such as "
          + "/var/cache/p2pnfs)",
      ])
  }

  @Test("an MDS configuration without exports is rejected")
  func noExports() {
    #expect(
      problems("role: mds\nstate_dir: /s\n") == [
        "node.yml:1: exports is required (a list of at least one mapping with 'path' and "
          + "'clients')"
      ])
    #expect(
      problems("role: mds\nstate_dir: /s\nexports: []\n") == [
        "node.yml:3: exports: found an empty list, expected a list of 1 to 1000 mappings "
          + "with 'path', 'pseudo', 'mountpoint', 'access', 'clients', 'secure', 'squash', "
          + "'anonuid', 'anongid', 'manage_gids', 'atime', 'xprtsec', 'sec', "
          + "'async', 'revalidate_seconds', 'serve', 'crossmnt', 'nesting', 'filer', "
          + "'clients_from', 'filer_version', 'filer_port', 'filer_delegates', 'local_locks', "
          + "'filer_ca_file', 'filer_cert_file', 'filer_key_file'"
      ])
  }

  @Test("a certificate for a filer needs its key and a CA, so that TLS cannot stay off")
  func filerCertificate() {
    let export = "{filer: 'f:/d', clients: [127.0.0.1], filer_cert_file: /c}"
    let found = problems("role: mds\nstate_dir: /s\nexports: [\(export)]\n").joined()
    #expect(found.contains("filer_ca_file is required"))
    #expect(found.contains("filer_key_file is required"))
  }

  @Test("a file without a role is validated for the role that its keys suggest")
  func noRole() {
    #expect(
      problems("state_dir: /s\nexports: [{path: x, clients: 10.0.0.1}]\n") == [
        "node.yml:1: role is required (one of 'mds', 'peer')",
        "node.yml:2: exports[0].path: invalid value 'x', expected the absolute path of a "
          + "directory, such as /srv/images",
      ])
    #expect(
      problems("listen: 1\nrole: server\n") == [
        "node.yml:2: role: invalid value 'server', expected one of 'mds', 'peer'"
      ])
  }

  // MARK: - Problems that involve several keys

  @Test("two exports under one pseudo path are refused")
  func samePseudo() {
    let text = """
      role: mds
      state_dir: /s
      exports:
        - {path: /a, clients: 10.0.0.1}
        - {path: /b, clients: 10.0.0.1,
           pseudo: /a/}
        - {path: /a, clients: 10.0.0.1}
        - {filer: "nas:/a", clients: 10.0.0.1}
      """
    #expect(
      problems(text) == [
        "node.yml:6: exports[1].pseudo: invalid value '/a/', expected a pseudo path other "
          + "than that of exports[0]",
        "node.yml:7: exports[2].path: invalid value '/a', expected a pseudo path other than "
          + "that of exports[0]",
        "node.yml:8: exports[3].filer: invalid value 'nas:/a', expected a pseudo path other "
          + "than that of exports[0]",
      ])
  }

  @Test("all problems in a file are reported together, in line order")
  func allAtOnce() {
    let text = """
      role: mds
      listen: nowhere
      listen: 0.0.0.0:1
      state_dir: var
      exports:
        - path: /a
          path: /b
          acess: ro
          clients: [10.0.0.0/8, x/y]
      lease_seconds: forever
      listen: 0.0.0.0:2
      """
    #expect(
      problems(text).map { $0.split(separator: " ").prefix(2).joined(separator: " ") } == [
        "node.yml:2: listen:", "node.yml:3: listen:", "node.yml:4: state_dir:",
        "node.yml:7: exports[0].path:", "node.yml:8: exports[0].acess:",
        "node.yml:9: exports[0].clients[1]:", "node.yml:10: lease_seconds:",
        "node.yml:11: listen:",
      ])
  }

  @Test("problems after the first hundred are only counted")
  func manyProblems() {
    let lines = (0..<150).map { "unknown_key_\($0): 1" }
    let found = problems(Minimal.mds + "\n" + lines.joined(separator: "\n"))
    #expect(found.count == 101)
    #expect(found.last == "… and 50 more problems")
  }
}

/// The example configurations in the repository.
enum Configs {
  static let directory = repositoryRoot + "/Configs/"

  static var all: [String] {
    let files = FileManager.default.enumerator(
      at: URL(filePath: directory).resolvingSymlinksInPath(), includingPropertiesForKeys: nil)
    let root = URL(filePath: directory).resolvingSymlinksInPath().pathComponents.count
    return (files?.compactMap { $0 as? URL } ?? [])
      .filter { ["yml", "yaml"].contains($0.pathExtension) }
      .filter {
        Set($0.pathComponents.dropFirst(root)).isDisjoint(with: ["ansible", "grafana", "helm"])
      }
      .map { $0.pathComponents.dropFirst(root).joined(separator: "/") }.sorted()
  }
}
