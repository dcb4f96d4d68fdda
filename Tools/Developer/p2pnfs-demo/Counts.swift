/// The counters of the server's link and of the daemons.
struct Counts: Sendable {
  /// The bytes that left the MDS through its link.
  var mdsEgress = 0
  /// The RPCs that the MDS received from clients and peers.
  var mdsRequests = 0
  /// File data that the MDS sent to clients.
  var mdsReads = 0
  /// Blocks that the MDS sent to peers, compressed.
  var mdsBlocks = 0
  /// File data that peers sent to clients, by where they got it.
  var memory = 0
  var disk = 0
  var peers = 0
  var mdsFetched = 0

  static func - (later: Counts, earlier: Counts) -> Counts {
    Counts(
      mdsEgress: later.mdsEgress - earlier.mdsEgress,
      mdsRequests: later.mdsRequests - earlier.mdsRequests,
      mdsReads: later.mdsReads - earlier.mdsReads,
      mdsBlocks: later.mdsBlocks - earlier.mdsBlocks, memory: later.memory - earlier.memory,
      disk: later.disk - earlier.disk, peers: later.peers - earlier.peers,
      mdsFetched: later.mdsFetched - earlier.mdsFetched)
  }
}
