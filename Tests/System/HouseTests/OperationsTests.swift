import Foundation
import Testing
import Yams

/// Checks that the configuration files, alerts and guides for operators match the programs.
@Suite struct OperationsTests {
  /// Returns all string literals in the sources, which include the metric names.
  private func literals() throws -> Set<Substring> {
    let folder = Repository.root.appendingPathComponent("Sources")
    let files = try FileManager.default.subpathsOfDirectory(atPath: folder.path)
      .filter { $0.hasSuffix(".swift") }
    return try files.reduce(into: []) { literals, file in
      let source = try Repository.text("Sources/" + file)
      literals.formUnion(source.matches(of: /"([a-z0-9_]+)"/).map(\.output.1))
    }
  }

  @Test(
    "alerts and dashboards refer only to metrics that exist",
    arguments: ["Configs/grafana/alerts.yml", "Configs/grafana/dashboard.json"])
  func metrics(file: String) throws {
    let known = try literals()
    let names = Set(try Repository.text(file).matches(of: /\bp2pnfs_([a-z0-9_]+)/).map(\.output.1))
    #expect(names.count > 8)
    let unknown = names.filter { name in
      // The registry appends `_total` to a counter, and three suffixes to a histogram.
      let endings = ["", "_total", "_bucket", "_sum", "_count"]
      return !endings.contains { ending in
        name.hasSuffix(ending)
          && (known.contains(name.dropLast(ending.count))
            || known.contains("p2pnfs_" + name.dropLast(ending.count))
            || known.contains(name.dropFirst("gossip_".count)))
      }
    }
    #expect(unknown.isEmpty, "\(unknown)")
  }

  @Test("every YAML file in Configs parses")
  func yaml() throws {
    let folder = Repository.root.appendingPathComponent("Configs")
    let files = try FileManager.default.subpathsOfDirectory(atPath: folder.path)
      .filter { $0.hasSuffix(".yml") }
    #expect(files.count > 6)
    for file in files {
      var documents = try Yams.compose_all(yaml: try Repository.text("Configs/" + file))
      while documents.next() != nil {}
      #expect(documents.error == nil, "\(file)")
    }
  }

  @Test("every alert has an action and a name of its own")
  func alerts() throws {
    let rules = try Repository.text("Configs/grafana/alerts.yml")
    let names = rules.matches(of: /- alert: (\w+)/).map(\.output.1)
    #expect(names.count == rules.matches(of: #/\n +action: /#).count)
    #expect(Set(names).count == names.count)
  }

  @Test("a kind of problem is left out of the general alert only if another alert covers it")
  func uncoveredProblems() throws {
    let rules = try Repository.text("Configs/grafana/alerts.yml")
    let ownAlerts: [Substring: String] = [
      "export_unresponsive": "P2pnfsExportSilent",
      "cache_disk_failing": "P2pnfsCachePassThrough", "not_registered": "P2pnfsPeerNotRegistered",
      "no_leader": "P2pnfsNoLeader", "no_standby": "P2pnfsNoStandby",
      "etcd_unreachable": "P2pnfsEtcdUnreachable", "export_not_shared": "P2pnfsExportNotShared",
      "node_slow": "P2pnfsSlowNode", "reads_slow": "P2pnfsReadsSlow",
    ]
    let excluded = try #require(rules.firstMatch(of: #/kind!~"([a-z_|]+)"/#)).output.1
    for kind in excluded.split(separator: "|") where kind != "grace_period" {
      #expect(ownAlerts[kind].map { rules.contains("alert: \($0)") } == true, "\(kind)")
    }
  }

  @Test("problems.md lists exactly the kinds of problem that the daemons can report")
  func problems() throws {
    let folder = Repository.root.appendingPathComponent("Sources")
    let declared = try FileManager.default.subpathsOfDirectory(atPath: folder.path)
      .filter { $0.hasSuffix(".swift") }
      .flatMap {
        try Repository.text("Sources/" + $0).matches(
          of: #/\(\s*"([a-z_]+)",\s+(?:summary|remedy):/#)
      }
    let section = try #require(
      try Repository.text("docs/reference/problems.md").firstMatch(
        of: #/(?s)\n## Problems\n(.*?)\n## /#))
    let listed = section.output.1.matches(of: #/\n\| `([a-z_]+)` /#)
    #expect(declared.map(\.output.1).sorted() == listed.map(\.output.1).sorted())
  }
}
