import NIOCore

/// Where a block came from.
enum BlockSource: Int, CaseIterable, Sendable {
  case memory, disk, peer, mds

  /// The name used in metrics and status reports.
  var name: String {
    switch self {
    case .memory: "ram"
    case .disk: "disk"
    case .peer: "peer"
    case .mds: "mds"
    }
  }
}

/// The reason why a block could not be loaded.
enum BlockFailure: Error, Hashable, Sendable {
  /// The file has changed or been removed on the MDS.
  case versionGone
  /// A temporary failure: no connection, too many pending requests, or failed verification.
  case unavailable
}

/// A decompressed block and its source.
struct LoadedBlock: Sendable {
  var bytes: ByteBuffer
  var source: BlockSource
  /// The position of `bytes` in the block. A sparse READ may get only the part that it asked for.
  var offset = 0
}
