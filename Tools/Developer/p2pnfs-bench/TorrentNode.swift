import Foundation
import Lab

/// One libtorrent process of a ``TorrentStorm``. Tools/lib/torrent-node.py describes its files.
struct TorrentNode {
  /// What the process reports several times a second.
  struct Status: Decodable {
    /// The version of libtorrent.
    var version: String
    var connections: Int
    /// The bytes of file data that the node has.
    var bytes: Int
    /// The time from the start until the node had all data, or nil if it is still downloading.
    var seconds: Double?
  }

  /// Only the distribution's own interpreter finds the package python3-libtorrent.
  private static let script: [String] = [
    "/usr/bin/python3",
    URL(filePath: #filePath).deletingLastPathComponent().path + "/../../lib/torrent-node.py",
  ]

  let daemon: Daemon

  var name: String { daemon.node.name }
  /// The directory of the node's copy of the files.
  var dataPath: String { Self.folder(of: daemon.node) + "/data" }

  private static func folder(of node: Node) -> String { node.network.directory + "/" + node.name }

  /// Hashes the files at `paths` below `root`, and starts the node that has them.
  static func seed(_ paths: [String], below root: String, on node: Node, for others: [Node])
    async throws -> TorrentNode
  {
    let directory: String = node.network.directory
    let files: FileManager = FileManager.default
    try files.createDirectory(atPath: folder(of: node), withIntermediateDirectories: true)
    try files.createSymbolicLink(atPath: folder(of: node) + "/data", withDestinationPath: root)
    try JSONEncoder().encode(paths).write(to: URL(filePath: directory + "/paths.json"))
    try await node.run(script + ["create", directory], within: .seconds(3600))
    return try await start("seed", on: node, others: others, prefix: [], within: .seconds(3600))
  }

  /// Starts a node that connects to the others, and waits for ``begin(at:on:)``.
  static func downloader(on node: Node, others: [Node], prefix: [String]) async throws
    -> TorrentNode
  {
    try FileManager.default.createDirectory(
      atPath: folder(of: node), withIntermediateDirectories: true)
    return try await start(
      "download", on: node, others: others, prefix: prefix, within: .seconds(30))
  }

  private static func start(
    _ role: String, on node: Node, others: [Node], prefix: [String], within limit: Duration
  ) async throws -> TorrentNode {
    let arguments: [String] =
      [role, node.network.directory, node.name, node.address] + others.map(\.address)
    let daemon: Daemon = try await Daemon.start(
      "torrent-" + node.name, on: node, command: prefix + script + arguments, within: limit)
    return TorrentNode(daemon: daemon)
  }

  /// Tells all nodes when to start.
  /// - Parameter nanoseconds: the time on the monotonic clock, slightly in the future.
  static func begin(at nanoseconds: UInt64, on network: Network) throws {
    try Data("\(nanoseconds)".utf8)
      .write(to: URL(filePath: network.directory + "/start"), options: .atomic)
  }

  /// - Throws: `LabError` with the tail of the log if the process has exited.
  func status() throws -> Status {
    guard daemon.isRunning else {
      throw LabError("libtorrent on \(name) exited early", logTail: daemon.logTail)
    }
    let file: URL = URL(filePath: Self.folder(of: daemon.node) + "/status.json")
    return try JSONDecoder().decode(Status.self, from: Data(contentsOf: file))
  }
}
