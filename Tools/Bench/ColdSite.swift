import Benchmarks
import Foundation
import Lab
import LoadGenerator

/// The setup for cold reads: an MDS, and a peer and its client on another node behind a 1 Gbit/s
/// link.
///
/// Direct reads and reads through the peer both cross that link. Without the limit, a single
/// machine would only measure which path copies less memory.
struct ColdSite {
  private static let largeBytes = 32 << 20
  private static let largeCount = 10
  private static let smallCount = 101
  private static let mediumCount = 51

  static func measure(on network: Network, verifier: UInt64) async throws -> [Figure] {
    let origin = try await network.node("origin")
    let far = try await network.node("far")
    try await far.limit(megabitsPerSecond: 1000)
    let root = network.directory + "/export"
    let sizes =
      Array(repeating: largeBytes, count: largeCount)
      + Array(repeating: 16 << 10, count: smallCount)
      + Array(repeating: 64 << 10, count: mediumCount)
    try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
    try RandomFiles.make(sizes, seed: 2, in: root)
    let settled = ContinuousClock.now + .seconds(4)
    let key = try network.makeKey()
    let mds = try await Daemon.start(
      "mds", on: origin, configuration: CompareSite.mds(origin, key: key).yaml)
    let peer = try await Daemon.start(
      "peer", on: far,
      configuration: CompareSite.peer(
        far, key: key, megabytes: 512, memory: "256MiB", mds: origin
      ).yaml)
    try await CompareSite.untilRegistered(peer, at: mds)
    try await Task.sleep(until: settled)
    let names = sizes.indices.map { "f\($0)" }
    let cold = ColdCost(
      server: ServerAddress(host: origin.address), directory: CompareSite.exportPath + "/d0",
      large: Array(names.prefix(largeCount)),
      small: Array(names.dropFirst(largeCount).prefix(smallCount)),
      medium: Array(names.suffix(mediumCount)), largeBytes: largeBytes, verifier: verifier)
    return try await far.inside { try cold.measure() }
  }
}
