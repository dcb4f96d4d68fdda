import Foundation
import Support
import Testing

/// Checks that a tag is all that a release of `programVersion` needs.
@Suite struct ReleaseTests {
  @Test("the changelog and the chart have the programs' version")
  func version() throws {
    #expect(try Repository.text("docs/CHANGELOG.md").contains("\n## \(programVersion)\n"))
    let chart = try Repository.text("Configs/helm/p2pnfs/Chart.yaml")
    #expect(chart.contains("\nversion: \(programVersion)\nappVersion: \(programVersion)\n"))
  }

  @Test(
    "the changelog states the current version of each protocol and format",
    arguments: [
      ("member protocol", "Wire/ClusterWire/BlockProtocol", "bounds[1] :"),
      ("gossip", "Cluster/Membership/SwimDatagram", "let format"),
      ("filehandles", "Storage/Exports/Filehandle", "let version"),
      ("state", "MDS/StateStorage/StateFormat", "let current"),
      ("recovery database", "MDS/StateStorage/Local/SQLiteRecoveryStore", "let schemaVersion"),
      ("distributed files", "MDS/Origin/Rules/DistributedFiles", "let formatVersion"),
      ("cache segments", "Cluster/BlockCache/SegmentHeader", "let formatVersion"),
      ("cache records", "Cluster/BlockCache/RecordHeader", "let formatVersion"),
      ("cache checkpoints", "Cluster/BlockCache/SegmentCheckpoint", "let formatVersion"),
      ("mount journal", "Peer/PeerNFS/Mounts/MountStore", "let magic"),
    ])
  func formats(name: String, file: String, declaration: String) throws {
    let lines = try Repository.text("Sources/\(file).swift").split(separator: "\n")
    let number = lines.first { $0.contains(declaration) }?.firstMatch(of: /[1-9]\d*$/)?.output
    let statement = "\(name) \(try #require(number))"
    #expect(try Repository.text("docs/CHANGELOG.md").contains(statement), "\(statement)")
  }
}
