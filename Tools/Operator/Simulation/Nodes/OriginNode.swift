/// A node of a cluster without peer-to-peer transfer, where every node fetches every block from the
/// MDS. It is the baseline for comparisons, and it validates the engine because its makespan and
/// egress can be calculated.
public struct OriginNode: SimulatedNode {
  /// A request or reply.
  public enum Message: SimulatedMessage {
    /// A request for a block.
    case request(block: Int)
    /// A block and its stored size.
    case block(Int, storedBytes: Int)

    /// The message size: 128 bytes of headers plus the block, if any.
    public var wireBytes: Int {
      switch self {
      case .request: 128
      case .block(_, let storedBytes): 128 + storedBytes
      }
    }

    /// The block's number.
    public var traceCode: UInt32 {
      switch self {
      case .request(let block), .block(let block, _): UInt32(truncatingIfNeeded: block)
      }
    }
  }

  /// The purpose of a timer.
  public enum Timer: Sendable {
    /// The reader may need more blocks or have finished.
    case reader
  }

  /// The peer's reader and counters, or nil on the MDS.
  public private(set) var peer: StormCounters.PeerState?
  /// The bytes of blocks that the MDS has sent.
  public private(set) var egressBytes = 0
  private let mds: Int
  private let files: FileSet
  private let startNanoseconds: Int64
  private var asked: [Int] = []
  private var againAt: Int64 = .max

  /// Creates the node with a given index.
  public init(_ node: Int, _ workload: Workload) {
    mds = workload.scenario.mds
    files = workload.files
    startNanoseconds = workload.readerStarts[node].wholeNanoseconds
    if node != mds { peer = StormCounters.PeerState(reader: workload.reader(of: node)) }
  }

  /// Schedules the reader's start.
  public mutating func start(_ context: inout Context) {
    if peer != nil { context.setTimer(.reader, atNanoseconds: startNanoseconds) }
  }

  /// Replies to a request, or passes a block to the reader.
  public mutating func received(
    _ message: Message, from sender: Int, _ context: inout Context
  ) {
    switch message {
    case .request(let block):
      guard peer == nil else { return }
      let storedBytes = files.storedBytes(of: block)
      egressBytes += storedBytes
      context.send(.block(block, storedBytes: storedBytes), to: sender)
    case .block(let block, let storedBytes):
      let isNew = peer?.reader.arrived(block) ?? false
      asked.removeAll { $0 == block }
      peer?.receivedBytes += storedBytes
      peer?.receivedFromMDSBytes += storedBytes
      if !isNew { peer?.duplicateBytes += storedBytes }
      advance(&context)
    }
  }

  /// Advances the reader.
  public mutating func timer(_ timer: Timer, _ context: inout Context) {
    againAt = .max
    advance(&context)
  }

  /// Schedules a retry of the outstanding requests.
  public mutating func disconnected(_ sender: Int, _ context: inout Context) {
    guard peer != nil, !asked.isEmpty else { return }
    for block in asked { peer?.reader.failed(block) }
    asked = []
    // Delay the retry, which would otherwise spin against a server that is down.
    context.setTimer(.reader, after: .milliseconds(100))
  }

  private mutating func advance(_ context: inout Context) {
    guard let needs = peer?.reader.advance(nowNanoseconds: context.nowNanoseconds) else { return }
    for block in needs.blocks {
      asked.append(block)
      context.send(.request(block: block), to: mds)
    }
    if let moment = needs.againAtNanoseconds, moment < againAt {
      againAt = moment
      context.setTimer(.reader, atNanoseconds: moment)
    }
  }
}

extension Workload {
  /// Runs the scenario without peer-to-peer transfer, until every reader whose node is up has
  /// finished or the scenario's limit is reached.
  public func runWithoutPeers(
    text: TraceText? = nil
  ) -> (cluster: Cluster<OriginNode>, counters: StormCounters) {
    var cluster = cluster(text: text) { node, _ in OriginNode(node, self) }
    _ = cluster.run(until: scenario.limit, every: .milliseconds(500)) { cluster in
      isOver(cluster) { $0.peer?.reader }
    }
    let egress = cluster.nodes[scenario.mds].egressBytes
    return (cluster, StormCounters(self, cluster, mdsEgressBytes: egress) { $0.peer })
  }
}
