import Lab
import Terminal

/// What one job cost in one step. If several nodes ran, counts and CPU times are divided by their
/// number. The workload's ``Workload/Timing`` decides what they include.
struct Run: Encodable, Sendable, TableEntry {
  var job: String
  /// The ``Server/name``.
  var server: String
  var mode: Mode
  var stage: Stage
  var epoch: Int?
  var nodeCount: Double
  /// The time on the slowest node.
  var seconds: Double = 0

  /// The RPCs to and from the server, by operation. NFS calls and callbacks are part of them only
  /// if its link is observed. The calls of members always are.
  var operations: Counts = [:]
  /// The gossip datagrams on an observed link.
  var datagrams: Double = 0
  /// The number of distinct files that all nodes read with NFS over an observed link.
  var filesRead: Int = 0
  /// The bytes that those READs asked for.
  var readBytes: Double = 0
  /// The NFS requests that the MDS has counted, or that the clients sent to the kernel's server.
  var serverRequests: Double?
  /// The bytes on the server's link, including headers.
  var sentBytes: Double = 0
  var receivedBytes: Double = 0
  /// The work of the filer behind the MDS, for all nodes together.
  var filer: Filer.Counts?

  /// The CPU time of the MDS, or nil with the kernel's server.
  var mdsCPUSeconds: Double?
  /// The CPU time of all peers or floors, or nil if there are none.
  var peerCPUSeconds: Double?

  /// The clients' NFS requests, if the command is measured alone.
  var requests: Double?
  /// Those before the unmount, by the client's name for them.
  var clientOperations: Counts?
  /// The bytes that those clients received.
  var clientReceivedBytes: Double?
  /// The bytes that the job has read by its own report.
  var jobReadBytes: Double?

  /// The bytes that the last of the nodes received from the server and from other nodes, including
  /// headers.
  var drawnBytes: Double = 0
  /// The RPCs that this node's peer sent to other members, including the MDS.
  var peerRequests: Double = 0
  /// What this node's peer served and fetched.
  var peer: PeerTraffic?
  /// The peak resident memory of the MDS and of this node's peer, since they started.
  var peakBytes: Double?
  var peerPeakBytes: Double?

  var label: String { "\(job), \(server), " + (epoch.map { "epoch \($0)" } ?? stage.rawValue) }
  var rpcs: Double { operations.sum() }
  /// The bytes on the server's link in both directions.
  var linkBytes: Double { sentBytes + receivedBytes }

  /// One line of progress.
  var summary: String {
    "\(label): \(Text.seconds(seconds)), \(Quantity.bytes(Int(sentBytes))) from the server"
  }
}

extension Column where Entry == Run {
  /// A run's value divided by that of the same job at the server whose name starts with `server`.
  static func over(_ server: String, _ value: @escaping Reading) -> Self {
    ratio("over \(server)", value) { candidate, run in
      candidate.server.hasPrefix(server) && candidate.job == run.job
        && candidate.stage == run.stage.withoutPeers && candidate.epoch == run.epoch
    }
  }

  /// The time. That of the kernel's server is left out, because it is not comparable.
  static var time: [Self] {
    let seconds: Reading = { $0.mode.hasMDS ? $0.seconds : nil }
    return [median("time", .seconds, seconds), range(.seconds, seconds), over("plain", seconds)]
  }

  /// The bytes that a peer fetched, divided by those that its client read.
  static var amplification: Self { median("fetched/asked", .ratio) { $0.peer?.amplification } }
}
