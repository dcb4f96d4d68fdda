import ArgumentParser
import Benchmarks
import Foundation
import Lab
import NIOCore
import Terminal

/// One storm with libtorrent instead of p2pnfs, on the same network and with the same files.
///
/// The torrent is hashed, and all nodes are running and connected to each other, before the time
/// starts. Nodes that have finished keep seeding.
struct TorrentStorm {
  /// The options of the command `storm` that also apply to libtorrent.
  private static let supportedOptions: [String] = [
    "--peers", "--rate", "--queue", "--mtu", "--congestion-control", "--files", "--megabytes",
    "--sizes", "--racks", "--rack-rate", "--seed", "--stall-timeout", "--repeat", "--json",
    "--keep",
  ]

  let setup: StormSetup
  private let options: StormOptions
  private let manifest: Manifest
  private let topology: StormNetwork
  private let seed: TorrentNode
  private let peers: [TorrentNode]
  private let progress: ProgressLine

  /// Checks the words of the command line, so that no option is ignored, even one added later.
  /// - Throws: `ValidationError` for an option that does not apply to libtorrent.
  static func check(_ arguments: [String]) throws {
    for argument in arguments where argument.hasPrefix("--") && argument != "--bittorrent" {
      let option: String = String(argument.prefix { $0 != "=" })
      guard supportedOptions.contains(option) else {
        throw ValidationError(
          "--bittorrent cannot be combined with \(option). It accepts only "
            + supportedOptions.joined(separator: ", "))
      }
    }
  }

  /// Selects or creates the files, builds the network, and starts libtorrent on every node.
  static func prepare(
    _ options: StormOptions, on network: Network, _ progress: ProgressLine
  ) async throws -> TorrentStorm {
    let choice: FileChoice = try StormRun.files(options, in: network.directory, progress)
    let manifest: Manifest = try Manifest(
      root: choice.root, paths: choice.paths, readBytes: options.readBytes.bytes,
      blockBytes: options.blockBytes)
    progress.note("Creating \(options.peers + 1) network nodes")
    let (topology, seedNode, nodes) = try await StormNetwork.create(for: options, on: network)
    progress.note("Hashing the torrent and starting libtorrent")
    let seed: TorrentNode = try await TorrentNode.seed(
      choice.paths, below: choice.root, on: seedNode, for: nodes)
    var peers: [TorrentNode] = []
    for (index, node) in nodes.enumerated() {
      let others: [Node] = [seedNode] + nodes.filter { $0 !== node }
      let prefix: [String] = ProcessorShare.prefix(forNode: index, of: nodes.count)
      peers.append(try await TorrentNode.downloader(on: node, others: others, prefix: prefix))
    }
    var setup: StormSetup = StormRun.setup(options, manifest)
    setup.rival = "libtorrent \(try seed.status().version)"
    // BitTorrent does not compress, so one copy has the size of the files.
    setup.storedBytes = setup.uncompressedBytes
    return TorrentStorm(
      setup: setup, options: options, manifest: manifest, topology: topology, seed: seed,
      peers: peers, progress: progress)
  }

  /// Lets all nodes download, verifies their copies, and returns the measurements.
  func measure() async throws -> StormMeasurement {
    try await wait("connecting", for: \.connections) { $0.connections >= peers.count }
    let seedCPUSeconds: Double = try seed.daemon.cpuSeconds()
    let peerCPUSeconds: [Double] = try peers.map { try $0.daemon.cpuSeconds() }
    let before: StormNetwork.Counters = try await topology.counters()
    let start: NIODeadline = .now() + .milliseconds(300)
    try TorrentNode.begin(at: start.uptimeNanoseconds, on: topology.network)
    try await wait("downloading", for: \.bytes) { $0.seconds != nil }
    let after: StormNetwork.Counters = try await topology.counters()

    func link(of node: TorrentNode, rack: Int) -> InterfaceTable.Counters {
      after.node(node.name, rack: rack) - before.node(node.name, rack: rack)
    }
    var results: [StormMeasurement.Peer] = []
    for (index, peer) in peers.enumerated() {
      let rack: Int = options.rack(of: index + 1)
      let status: TorrentNode.Status = try peer.status()
      let reader: ReaderResult? = status.seconds.map {
        ReaderResult(name: peer.name, bytes: status.bytes, files: setup.fileCount, seconds: $0)
      }
      results.append(
        StormMeasurement.Peer(
          name: peer.name, rack: rack, linkRate: setup.linkRate, fate: .unharmed, reader: reader,
          interface: link(of: peer, rack: rack),
          cpuSeconds: try peer.daemon.cpuSeconds() - peerCPUSeconds[index]))
    }
    let server: StormMeasurement.Server = StormMeasurement.Server(
      interface: link(of: seed, rack: 1), cpuSeconds: try seed.daemon.cpuSeconds() - seedCPUSeconds)
    try verify()
    return StormMeasurement(
      peers: results, mds: server,
      rackLinkBytes: zip(after.rackLinks, before.rackLinks).map { later, earlier in
        let passed: InterfaceTable.Counters = later - earlier
        return passed.sentBytes + passed.receivedBytes
      },
      coreCount: ProcessInfo.processInfo.activeProcessorCount)
  }

  /// Waits until the status of every peer satisfies `isDone`.
  /// - Parameter amount: a number that grows while a peer makes progress.
  /// - Throws: `LabError` if a process exits, or no peer makes progress within the timeout.
  private func wait(
    _ activity: String, for amount: (TorrentNode.Status) -> Int,
    until isDone: (TorrentNode.Status) -> Bool
  ) async throws {
    var highest: Int = -1
    var lastAdvance: NIODeadline = .now()
    while true {
      _ = try seed.status()
      let statuses: [TorrentNode.Status] = try peers.map { try $0.status() }
      let waiting: [String] = zip(peers, statuses).filter { !isDone($0.1) }.map(\.0.name)
      if waiting.isEmpty { return }
      let total: Int = statuses.map(amount).reduce(0, +)
      if total > highest {
        highest = total
        lastAdvance = .now()
      }
      guard NIODeadline.now() - lastAdvance <= .seconds(Int64(options.stallTimeout)) else {
        throw LabError(
          "libtorrent made no progress for \(options.stallTimeout) s; still \(activity): "
            + waiting.joined(separator: ", "))
      }
      progress.show("\(waiting.count) of \(peers.count) nodes are \(activity)")
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  /// Compares each peer's copy with the originals, independently of libtorrent's own hashes.
  private func verify() throws {
    progress.note("Verifying the copies")
    for peer in peers {
      let copy: Manifest = try Manifest(
        root: peer.dataPath, paths: manifest.files.map(\.path), readBytes: manifest.readBytes,
        blockBytes: manifest.blockBytes)
      for (file, original) in zip(copy.files, manifest.files) where file != original {
        throw LabError("the copy of \(file.path) on \(peer.name) differs from the original")
      }
    }
  }
}
