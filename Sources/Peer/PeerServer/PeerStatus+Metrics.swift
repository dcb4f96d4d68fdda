import ClusterRPC
import NFSSessions
import Settings
import Support
import Synchronization
import Telemetry

/// The peer's Prometheus metrics.
extension PeerStatus {
  func metrics() -> [MetricFamily] {
    let parts: [[MetricFamily]] = [
      sessions.metrics(role: "peer"), clientMetrics, mountMetrics, blockMetrics, stateMetrics,
      cacheMetrics, gossip.metrics, gossip.connectionMetrics, credentials.metrics,
      MetricFamily.memberCalls, readAheadMetrics, [MetricFamily(countsOf: problemTracker)],
    ]
    return Array(parts.joined())
  }

  func traffic() -> TrafficDocument {
    sessions.traffic.document { IPAddress(bytes: $0)?.description }
  }

  /// Metrics about client READs.
  private var clientMetrics: [MetricFamily] {
    [
      .family(
        "read_bytes_total", "Bytes of file data sent to clients, by where the node got them.",
        .counter,
        "source", bytesBySource.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }),
      MetricFamily(
        name: "p2pnfs_read_duration_seconds",
        help: "READ latency, by the most distant source of the READ's data.", label: "source",
        counters.latencies),
      .family(
        "read_errors_total", "READs that failed or were redirected to the MDS, by status.",
        .counter, "status",
        [
          ("NFS4ERR_PNFS_NO_LAYOUT", load(counters.refusedNoLayout)),
          ("NFS4ERR_STALE", load(counters.refusedStale)),
          ("NFS4ERR_ACCESS", load(counters.refusedAccess)),
          ("other", load(counters.refusedOther)),
        ]),
      .family(
        "read_fallbacks_total", "READs with a layout that were sent back to the MDS, by reason.",
        .counter, "reason", server.fallbacks.counts),
      .single(
        "read_timeouts_total", "READs that timed out waiting for a grant or for blocks.", .counter,
        load(counters.timedOut)),
    ]
  }

  /// Metrics that relate what the peer loads to what its clients read.
  private var readAheadMetrics: [MetricFamily] {
    let prefetched = reader.prefetchedBytes
    return [
      .single(
        "fetched_data_bytes_total", "Uncompressed bytes received from peers and the MDS.", .counter,
        load(counters.fetchedBlockBytes)),
      .single(
        "reused_bytes_total",
        "Uncompressed bytes that were not fetched, because the cache had them.",
        .counter, load(counters.reusedBytes)),
      .single(
        "home_declined_bytes_total", "Bytes that this peer had no room to keep for the cluster.",
        .counter, load(counters.declinedBytes)),
      .single(
        "prefetched_bytes_total", "Bytes that read-ahead selected, including cached blocks.",
        .counter, prefetched.total),
      .single(
        "prefetch_unused_bytes", "Bytes that read-ahead selected and the client has not read.",
        .gauge, prefetched.unused),
    ]
  }

  /// Metrics about the mounts that this peer serves itself.
  private var mountMetrics: [MetricFamily] {
    let counters = server.mounts.counters
    return [
      .single(
        "mount_calls_total", "COMPOUNDs that mounts on this node sent to the peer.", .counter,
        load(counters.calls)),
      .single(
        "mount_forwarded_calls_total", "COMPOUNDs sent to the MDS on behalf of mounts.", .counter,
        server.mounts.forwarder.relayed.total),
      .family(
        "mount_relayed_calls_total", "COMPOUNDs sent to the MDS on behalf of mounts, by reason.",
        .counter, "reason", server.mounts.forwarder.relayed.counts),
      .single(
        "mount_refused_calls_total", "COMPOUNDs refused because they came from another node.",
        .counter, load(counters.refused)),
      .single(
        "mount_delayed_calls_total",
        "COMPOUNDs told to retry because too many others were stalled.",
        .counter, load(counters.delayed)),
      .single(
        "mount_delegations_total", "Delegations that the peer has granted to mounts.", .counter,
        server.mounts.grantedDelegationCount),
      .family(
        "mount_objects_loaded_total", "Objects that were loaded for mounts, by kind.", .counter,
        "kind", [("directory", load(counters.directories)), ("bundle", load(counters.bundles))]),
    ]
  }

  /// Metrics about block transfers between nodes.
  private var blockMetrics: [MetricFamily] {
    let counts = exchange.counts
    return [
      .family(
        "received_block_bytes_total", "Compressed block bytes received, by source.", .counter,
        "source", [("peer", load(counters.downloadedBytes)), ("mds", load(counters.fetchedBytes))]),
      .single(
        "sent_block_bytes_total", "Compressed block bytes uploaded to other peers.", .counter,
        load(counters.sentBytes)),
      .single(
        "far_block_bytes_total", "Compressed block bytes downloaded from peers in other racks.",
        .counter, load(counters.farBytes)),
      .single(
        "duplicate_block_bytes_total",
        "Compressed bytes received for blocks that were already cached.", .counter,
        load(counters.duplicateBytes)),
      .single(
        "fetch_errors_total", "Received blocks that failed verification.", .counter,
        load(counters.fetchErrors)),
      .single(
        "corrupt_peer_blocks_total",
        "Blocks from other peers that did not match the signature of the MDS.",
        .counter, load(counters.corruptionReports)),
      .single(
        "sources_abandoned_total",
        "Sources abandoned because they were down, unresponsive or stalled.",
        .counter, counts.abandonedSources),
      .single(
        "tracker_timeouts_total",
        "LOCATE requests that a tracker did not reply to in time.", .counter,
        counts.trackerTimeouts),
      .single(
        "origin_fallbacks_total",
        "Blocks requested from the MDS because no peer had delivered them.", .counter,
        counts.originFallbacks),
    ]
  }

  /// Metrics about the peer's registration and grants.
  private var stateMetrics: [MetricFamily] {
    [
      .single(
        "proxy_opens_total", "Grants requested from the MDS with PROXY_OPEN.", .counter,
        load(counters.proxyOpens)),
      .single(
        "signed_grants_total", "Grants taken from layouts, without PROXY_OPEN.", .counter,
        load(counters.signedGrants)),
      .tables(tableSizes + AuditLog.shared.tableSizes),
      .single("grants", "Grants that this peer holds.", .gauge, grants.count),
      .single(
        "registered", "1 while registered as a data server.", .gauge, client.isRegistered ? 1 : 0),
      .single(
        "draining", "1 while the peer is drained by an operator.", .gauge,
        client.isDraining ? 1 : 0),
    ]
  }

  private var cacheMetrics: [MetricFamily] {
    let disk = store.statistics
    let memory = reader.memory.usage
    return [
      .single("cache_bytes", "Disk space used by the cache.", .gauge, disk.bytes),
      .single(
        "cache_limit_bytes", "Quota of the disk cache.", .gauge, settings.cache.bytes),
      .single(
        "cache_saved_bytes", "Disk space saved by storing identical bytes once.", .gauge,
        disk.savedBytes),
      .single(
        "cache_home_bytes", "Disk space of the blocks that the peer keeps for the cluster.", .gauge,
        disk.homeBytes),
      .single("cache_blocks", "Blocks in the disk cache.", .gauge, disk.blocks),
      .family(
        "cache_reads_total", "Block lookups in the disk cache, by result.", .counter, "result",
        [("hit", Int(clamping: disk.hits)), ("miss", Int(clamping: disk.misses))]),
      .single(
        "cache_evictions_total", "Blocks evicted from the disk cache.", .counter,
        Int(clamping: disk.evicted)),
      .single(
        "cache_corrupt_blocks_total", "Corrupt blocks found in the disk cache.", .counter,
        Int(clamping: disk.corrupt)),
      .single(
        "cache_delays_total", "Blocks whose fetch waited because the cache disk was too slow.",
        .counter, counters.delayedBlocks.load(ordering: .relaxed)),
      .single(
        "cache_drops_total", "Blocks not cached because the disk was full, failing or too slow.",
        .counter, Int(clamping: disk.drops)),
      .single(
        "cache_pass_through",
        "1 while the disk is full, failing or stalled and nothing is cached on it.", .gauge,
        disk.passThrough ? 1 : 0),
      .single(
        "memory_bytes", "Bytes of decompressed blocks in the memory cache.", .gauge, memory.bytes),
      .single(
        "memory_limit_bytes",
        "Size limit of the memory cache: cache.memory_bytes, or less while memory is short.",
        .gauge, exchange.memory.limitBytes),
    ]
  }
}

extension PeerStatus {
  var tableSizes: [TableSize] {
    let local: [TableSize] = [TableSize("mds_requests", client.session.waitingCount)]
    let parts: [[TableSize]] = [
      server.tableSizes, store.tableSizes, exchange.tableSizes, gossip.tableSizes,
      credentials.tableSizes, kerberos.tableSizes,
    ]
    return local + parts.joined()
  }
}
