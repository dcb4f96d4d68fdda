import Benchmarks
import Lab
import LoadGenerator

/// The benchmark cases for a site, with their performance targets.
struct CompareSuite {
  let site: CompareSite
  let seconds: Double

  private typealias Demand = ComparedFigure.Demand

  private let processorTime = Demand(.cpuSeconds, over: "reference", must: 2, aim: 1.3)

  /// The cases that need no special peer configuration.
  var cases: [ComparisonCase] {
    [
      read(
        "ds-read-1m", "Peer, 1 MiB sequential READs from RAM", .bytesPerSecond, bytes: 1 << 20,
        .sequential, connections: 1, slots: 8,
        [
          Demand(over: "reference", must: 0.7, aim: 0.9),
          Demand(over: "ganesha", must: 2.5, aim: 4), processorTime,
        ]
      ),
      read(
        "ds-read-4k", "Peer, 4 KiB random READs, 4 × 32 in flight", .turnsPerSecond, bytes: 4096,
        .random, connections: 4, slots: 32,
        [
          Demand(over: "reference", must: 0.4, aim: 0.6), Demand(over: "ganesha", must: 4, aim: 8),
          processorTime,
        ]),
      read(
        "ds-latency", "Peer, 4 KiB READs one at a time", .latency, bytes: 4096, .random,
        connections: 1, slots: 1, [Demand(over: "reference", must: 1.6, aim: 1.2)]),
      read(
        "mds-read-1m", "MDS, 1 MiB sequential READs", .bytesPerSecond, bytes: 1 << 20, .sequential,
        connections: 1, slots: 8, isDirect: true, [Demand(over: "ganesha", aim: 3)]),
      read(
        "mds-read-4k", "MDS, 4 KiB random READs, 4 × 32 in flight", .turnsPerSecond, bytes: 4096,
        .random, connections: 4, slots: 32, isDirect: true,
        [Demand(over: "ganesha", must: 4, aim: 6)]),
      meta("lookup", "MDS, LOOKUP and GETATTR", .lookup, must: 3, aim: 6),
      meta("open", "MDS, OPEN and CLOSE", .open, must: 3, aim: 6),
      meta("readdir", "MDS, READDIR with attributes", .readdir, must: 3, aim: 6),
      meta("open-layout", "MDS, OPEN with LAYOUTGET", .openLayout, must: 2, aim: 4),
    ]
  }

  /// READs that the peer serves from its disk cache, whose files are in the page cache. Each READ
  /// verifies and decompresses its blocks.
  var packed: ComparisonCase {
    var packed = read(
      "ds-disk", "Peer, 1 MiB READs of compressed blocks on disk, per core", .bytesPerCPUSecond,
      bytes: 1 << 20, .sequential, connections: 1, slots: 8, file: "packed",
      [Demand(aim: 1.4e9)])
    packed.contestants = Array(packed.contestants.prefix(1))
    return packed
  }

  private var address: String { site.node.address }

  private func contestant(
    _ name: String, _ daemon: Daemon, port: Int, _ way: ComparisonCase.Way
  ) -> ComparisonCase.Contestant {
    ComparisonCase.Contestant(
      name: name, address: ServerAddress(host: address, port: port),
      process: ServerProcess(pid: daemon.pid), way: way)
  }

  /// - Parameter isDirect: whether READs go to the MDS instead of the peer.
  private func read(
    _ key: String, _ title: String, _ measure: ComparedFigure.Measure, bytes: Int,
    _ access: LoadPlan.Access, connections: Int, slots: Int, isDirect: Bool = false,
    file: String = "big", _ demands: [ComparedFigure.Demand]
  ) -> ComparisonCase {
    let load = { (route: ReadLoad.Route) in
      ReadLoad(
        path: CompareSite.exportPath + "/" + file, route: route, readBytes: bytes, access: access,
        connectionCount: connections, slotCount: slots, seconds: seconds)
    }
    var contestants = [
      isDirect
        ? contestant("mds", site.mds, port: 2049, .read(load(.direct)))
        : contestant("peer", site.peer, port: 2049, .read(load(.layout))),
      contestant(
        "reference", site.reference, port: Int(site.reference.ready.nfs?.port ?? 0),
        .reference(load(.direct))),
    ]
    if let ganesha = site.ganesha {
      contestants.append(contestant("ganesha", ganesha, port: 2051, .read(load(.direct))))
    }
    return ComparisonCase(
      key, title, measure, demands: demands, contestants: contestants,
      copyPath: site.root + "/" + file)
  }

  /// The tail latency case. The load generator has a dedicated CPU, and the peer must be started on
  /// the other CPUs.
  var steady: ComparisonCase {
    var steady = read(
      "ds-tail", "Peer, p99.9 / p50 latency at 70% load, on dedicated CPUs", .tail,
      bytes: 4096, .random, connections: 4, slots: 32, [Demand(must: 10, aim: 5)])
    steady.share = 0.7
    return steady
  }

  private func meta(
    _ key: String, _ title: String, _ kind: MetaLoad.Kind, must: Double, aim: Double
  ) -> ComparisonCase {
    let load = { (kind: MetaLoad.Kind) in
      MetaLoad(
        kind: kind, path: CompareSite.exportPath + "/small",
        connectionCount: 2, slotCount: 16, seconds: seconds)
    }
    var contestants = [contestant("mds", site.mds, port: 2049, .meta(load(kind)))]
    if let ganesha = site.ganesha {
      // nfs-ganesha offers no layouts on this file system, so compare with its plain OPEN.
      contestants.append(
        contestant(
          "ganesha", ganesha, port: 2051, .meta(load(kind == .openLayout ? .open : kind))))
    }
    return ComparisonCase(
      key, title, .turnsPerSecond, demands: [Demand(over: "ganesha", must: must, aim: aim)],
      contestants: contestants)
  }
}
