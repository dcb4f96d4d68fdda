import Benchmarks
import Lab
import LoadGenerator

/// The benchmark cases for a test bed.
struct CompareSuite {
  let testBed: CompareTestBed
  let seconds: Double

  var cases: [ComparisonCase] {
    [
      read("ds-read-1m", "Peer, 1 MiB sequential READs from RAM", .bytesPerSecond, .layout),
      read("ds-read-4k", "Peer, 4 KiB random READs, 4 × 32 in flight", .turnsPerSecond, .layout),
      read("ds-latency", "Peer, 4 KiB READs one at a time", .latency, .layout),
      read("mds-read-1m", "MDS, 1 MiB sequential READs", .bytesPerSecond, .direct),
      read("mds-read-4k", "MDS, 4 KiB random READs, 4 × 32 in flight", .turnsPerSecond, .direct),
      meta("lookup", "MDS, LOOKUP and GETATTR", .lookup),
      meta("open", "MDS, OPEN and CLOSE", .open),
      meta("readdir", "MDS, READDIR with attributes", .readdir),
      meta("open-layout", "MDS, OPEN with LAYOUTGET", .openLayout),
    ]
  }

  private var address: String { testBed.node.address }

  private func contestant(
    _ name: String, _ daemon: Daemon, port: Int, _ way: ComparisonCase.Way
  ) -> ComparisonCase.Contestant {
    ComparisonCase.Contestant(
      name: name, address: ServerAddress(host: address, port: port),
      process: ServerProcess(pid: daemon.pid), way: way)
  }

  /// Returns the load of READs that suits a measure.
  private func read(
    _ key: String, _ title: String, _ measure: ComparedMetric.Measure, _ route: ReadLoad.Route
  ) -> ComparisonCase {
    let (bytes, connections, slots) =
      switch measure {
      case .bytesPerSecond: (1 << 20, 1, 8)
      case .turnsPerSecond: (4096, 4, 32)
      case .latency: (4096, 1, 1)
      }
    let load = { (route: ReadLoad.Route) in
      ReadLoad(
        path: CompareTestBed.exportPath + "/big", route: route, readBytes: bytes,
        access: measure == .bytesPerSecond ? .sequential : .random, connectionCount: connections,
        slotCount: slots, seconds: seconds)
    }
    var contestants = [
      route == .direct
        ? contestant("mds", testBed.mds, port: 2049, .read(load(.direct)))
        : contestant("peer", testBed.peer, port: 2049, .read(load(.layout)))
    ]
    if let ganesha = testBed.ganesha {
      contestants.append(contestant("ganesha", ganesha, port: 2051, .read(load(.direct))))
    }
    return ComparisonCase(
      key, title, measure, contestants: contestants, copyPath: testBed.root + "/big")
  }

  private func meta(_ key: String, _ title: String, _ kind: MetaLoad.Kind) -> ComparisonCase {
    let load = { (kind: MetaLoad.Kind) in
      MetaLoad(
        kind: kind, path: CompareTestBed.exportPath + "/small",
        connectionCount: 2, slotCount: 16, seconds: seconds)
    }
    var contestants = [contestant("mds", testBed.mds, port: 2049, .meta(load(kind)))]
    if let ganesha = testBed.ganesha {
      // nfs-ganesha offers no layouts on this file system, so compare with its plain OPEN.
      contestants.append(
        contestant(
          "ganesha", ganesha, port: 2051, .meta(load(kind == .openLayout ? .open : kind))))
    }
    return ComparisonCase(key, title, .turnsPerSecond, contestants: contestants)
  }
}
