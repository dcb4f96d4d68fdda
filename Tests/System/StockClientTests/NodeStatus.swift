/// The fields of GET /v1/status that the tests use.
struct NodeStatus: Decodable, Sendable {
  struct Peer: Decodable, Sendable {
    var address: String
    var state: String
  }

  private enum CodingKeys: String, CodingKey {
    case peers, counters
    case bytesBySource = "bytes_by_source"
  }

  /// The data servers that the MDS knows. MDS only.
  var peers: [Peer]?
  /// The bytes of file data sent, by source.
  var bytesBySource: [String: Int]
  var counters: [String: Int]

  /// The bytes of file data sent in READ replies.
  var readBytes: Int { counters["read_bytes"] ?? 0 }

  /// The bytes that a peer served from its own cache.
  var cachedBytes: Int { (bytesBySource["ram"] ?? 0) + (bytesBySource["disk"] ?? 0) }

  /// The bytes that a peer served after fetching them from the MDS.
  var fetchedBytes: Int { bytesBySource["mds"] ?? 0 }

  /// The uncompressed size of the blocks that peers fetched from the MDS.
  var blockBytes: Int { counters["blocks_plain_bytes"] ?? 0 }

  /// The size of the same blocks after compression.
  var compressedBlockBytes: Int { counters["blocks_stored_bytes"] ?? 0 }

  /// The addresses of the data servers that are registered with the MDS.
  var registered: Set<String> {
    Set((peers ?? []).filter { $0.state == "registered" }.map(\.address))
  }
}
