/// A failure or a repair that is injected into a run.
public enum Fault: Hashable, Sendable {
  /// Kills the node's process. Its connections break, and its peers notice one latency later. Its
  /// disk is preserved.
  case kill(Int)
  /// Cuts the node's power. No peer is notified, and traffic to the node stalls.
  case powerOff(Int)
  /// Starts the node if it is down. A restart creates a new node value.
  case start(Int)
  /// Pauses the node's process (SIGSTOP). Its events are held and its connections stay open.
  case stop(Int)
  /// Resumes the node's process (SIGCONT).
  case resume(Int)
  /// Blocks traffic from one set of nodes to another, and in reverse if `bothWays` is set. Reliable
  /// connections need both directions.
  case cut(from: [Int], to: [Int], bothWays: Bool)
  /// Removes all partitions.
  case heal
  /// Changes a link's bandwidth, which must be at least 1 byte per second.
  case rate(LinkDirection, bytesPerSecond: Int)
  /// Changes the probability that a link loses a datagram.
  case loss(LinkDirection, probability: Double)
  /// Steps the node's wall clock forward or back. Its monotonic clock is not affected.
  case jumpClock(Int, by: Duration)
  /// Changes the speed or capacity of the node's disk. A capacity of 0 simulates a full disk.
  case disk(Int, DiskSpeed)
}

extension Fault {
  /// The affected node, for the trace, or −1 if the fault does not apply to a single node.
  var subject: Int {
    switch self {
    case .kill(let node), .powerOff(let node), .start(let node), .stop(let node),
      .resume(let node), .jumpClock(let node, _), .disk(let node, _):
      node
    case .cut, .heal, .rate, .loss: -1
    }
  }
}
