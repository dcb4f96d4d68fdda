import NIOCore

/// Where a block came from, from the nearest source to the most distant.
package enum BlockSource: Int, CaseIterable, Comparable, Sendable {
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

  package static func < (left: BlockSource, right: BlockSource) -> Bool {
    left.rawValue < right.rawValue
  }
}

/// A number of bytes or READs for each source.
package struct SourceCounts: Equatable, Sendable {
  var memory = 0
  var disk = 0
  var peer = 0
  var mds = 0

  package init(memory: Int = 0, disk: Int = 0, peer: Int = 0, mds: Int = 0) {
    self.memory = memory
    self.disk = disk
    self.peer = peer
    self.mds = mds
  }

  package var total: Int { memory + disk + peer + mds }

  /// The most distant source with a count above zero, or RAM if there is none.
  package var farthest: BlockSource {
    mds > 0 ? .mds : peer > 0 ? .peer : disk > 0 ? .disk : .memory
  }

  package subscript(source: BlockSource) -> Int {
    get {
      switch source {
      case .memory: memory
      case .disk: disk
      case .peer: peer
      case .mds: mds
      }
    }
    set {
      switch source {
      case .memory: memory = newValue
      case .disk: disk = newValue
      case .peer: peer = newValue
      case .mds: mds = newValue
      }
    }
  }

  package static func += (sum: inout SourceCounts, more: SourceCounts) {
    sum = SourceCounts(
      memory: sum.memory + more.memory, disk: sum.disk + more.disk, peer: sum.peer + more.peer,
      mds: sum.mds + more.mds)
  }
}

/// The reason why a block could not be loaded.
package enum BlockFailure: Error, Hashable, Sendable {
  /// The file has changed or been removed on the MDS.
  case versionGone
  /// A temporary failure: no connection, too many pending requests, or failed verification.
  case unavailable
}

/// A decompressed block.
struct LoadedBlock: Sendable {
  var bytes: ByteBuffer
  /// The source that this load had to wait for. `UndeliveredBytes` attributes the bytes.
  var source: BlockSource
}
