import AdminAPI
import NFSv4
import Support
import Synchronization
import Telemetry

/// The statistics of a peer since it started.
package final class PeerCounters: Sendable {
  private static let sources = BlockSource.allCases

  /// See `PeerReport.Counts.sparedCalls`.
  package let sparedCalls = Atomic<Int>(0)
  package let readCount = Atomic<Int>(0)
  package let readBytes = Atomic<Int>(0)
  /// The bytes of replies that have not been delivered to clients yet.
  package let backlogBytes = Atomic<Int>(0)
  /// The same for clients on this host, which `backlogBytes` leaves out.
  package let localBacklogBytes = Atomic<Int>(0)
  package let memoryBytes = Atomic<Int>(0)
  package let diskBytes = Atomic<Int>(0)
  package let peerBytes = Atomic<Int>(0)
  package let mdsBytes = Atomic<Int>(0)
  /// Compressed bytes fetched from the MDS, including read-ahead.
  package let fetchedBytes = Atomic<Int>(0)
  /// Uncompressed bytes of the blocks received from any source.
  package let fetchedBlockBytes = Atomic<Int>(0)
  /// Uncompressed bytes that were not fetched, because the cache had them under another name.
  package let reusedBytes = Atomic<Int>(0)
  /// Uncompressed bytes of the blocks that this peer had no room to keep as their home.
  package let declinedBytes = Atomic<Int>(0)
  /// Compressed bytes downloaded from other peers.
  package let downloadedBytes = Atomic<Int>(0)
  /// The part of `downloadedBytes` that came from other racks.
  package let farBytes = Atomic<Int>(0)
  /// Compressed bytes received from any source for blocks that were already cached.
  package let duplicateBytes = Atomic<Int>(0)
  /// Bytes sent to other peers.
  package let sentBytes = Atomic<Int>(0)
  /// The number of times that another peer sent a corrupt block.
  package let corruptionReports = Atomic<Int>(0)
  package let fetchErrors = Atomic<Int>(0)
  package let refusedNoLayout = Atomic<Int>(0)
  package let refusedStale = Atomic<Int>(0)
  package let refusedAccess = Atomic<Int>(0)
  package let refusedOther = Atomic<Int>(0)
  /// The number of PROXY_OPEN requests sent.
  package let proxyOpens = Atomic<Int>(0)
  /// The number of grants taken from filehandles, without PROXY_OPEN.
  package let signedGrants = Atomic<Int>(0)
  /// The number of READs that timed out waiting for a grant or blocks.
  package let timedOut = Atomic<Int>(0)
  /// The number of blocks whose fetch waited for space in the write queue.
  package let delayedBlocks = Atomic<Int>(0)
  /// `downloadedBytes` broken down by the sender's rack.
  private let downloadedByRack = Mutex<[String: Int]>([:])
  /// READ latency histograms, by the most distant source of each READ's data.
  private let durations = PeerCounters.sources.map { _ in Histogram() }
  package let waits = ReadWaits()
  package let uploads = UploadMeter()
  package let fileUses = FileUses()

  package init() {}

  /// Records a successful READ that returned `byteCount` bytes.
  package func read(_ byteCount: Int, of file: NfsFh4) {
    readCount.wrappingAdd(1, ordering: .relaxed)
    readBytes.wrappingAdd(byteCount, ordering: .relaxed)
    fileUses.read(byteCount, of: file)
  }

  /// Records the latency of successful READs that were answered together.
  package func took(_ duration: Duration, reads: SourceCounts) {
    for source in Self.sources where reads[source] > 0 {
      durations[source.rawValue].record(duration, times: reads[source])
    }
  }

  /// The latency histograms by source name.
  package var latencies: [(value: String, Latencies)] {
    zip(Self.sources, durations).map { ($0.name, $1.latencies) }
  }

  func taken(_ byteCount: Int, from locality: Locality?) {
    downloadedBytes.wrappingAdd(byteCount, ordering: .relaxed)
    let rack = PeerReport.rackName(zone: locality?.zone, rack: locality?.rack)
    downloadedByRack.withLock { racks in
      // Limit the racks to the number that fits in a report.
      if racks.count < 512 || racks[rack] != nil { racks[rack, default: 0] += byteCount }
    }
  }

  /// `downloadedBytes` broken down by the sender's `zone/rack`.
  package var downloadedBytesByRack: [String: Int] { downloadedByRack.withLock { $0 } }

  /// Records bytes of file data that were sent to a client.
  package func replied(_ bytes: SourceCounts) {
    if bytes.memory > 0 { memoryBytes.wrappingAdd(bytes.memory, ordering: .relaxed) }
    if bytes.disk > 0 { diskBytes.wrappingAdd(bytes.disk, ordering: .relaxed) }
    if bytes.peer > 0 { peerBytes.wrappingAdd(bytes.peer, ordering: .relaxed) }
    if bytes.mds > 0 { mdsBytes.wrappingAdd(bytes.mds, ordering: .relaxed) }
  }

  package func refused(_ status: Nfsstat4) {
    switch status {
    case .NFS4ERR_PNFS_NO_LAYOUT: refusedNoLayout.wrappingAdd(1, ordering: .relaxed)
    case .NFS4ERR_STALE, .NFS4ERR_BADHANDLE: refusedStale.wrappingAdd(1, ordering: .relaxed)
    case .NFS4ERR_ACCESS: refusedAccess.wrappingAdd(1, ordering: .relaxed)
    default: refusedOther.wrappingAdd(1, ordering: .relaxed)
    }
  }
}
