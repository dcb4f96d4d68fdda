import ArgumentParser

/// Which nodes run a job, and what the peers have cached by then.
enum Stage: String, CaseIterable, Encodable, ExpressibleByArgument, Sendable {
  /// The first node runs while all caches are empty.
  case first
  /// The first node runs again. Its peer now fetches the small files that the MDS served before.
  case again
  /// An additional node runs while its own peer's cache is empty.
  case cold
  /// The additional node runs again, with a warm cache.
  case warm
  /// All nodes run at once while all caches are empty. It needs a server of its own.
  case together

  /// The stage that does the same without peers, where a node keeps nothing between mounts.
  var withoutPeers: Stage {
    switch self {
    case .again: .first
    case .warm: .cold
    default: self
    }
  }

  /// Whether this stage is worth running in `mode`, because it measures something new there.
  func applies(to mode: Mode) -> Bool {
    switch self {
    case .first, .cold, .together: true
    case .again: mode == .layouts
    case .warm: mode.hasCache
    }
  }
}

/// One turn of some nodes, which run a job at once.
struct Step: Sendable {
  var stage: Stage
  /// The indices of the nodes.
  var nodes: Range<Int>
  /// The number of the epoch, from 1, if the stage has several.
  var epoch: Int?
  /// A script that the server runs before the step.
  var preparation: String?

  /// Returns the value of `$RUN_NAME` on the node with an index.
  func runName(on node: Int) -> String { "\(stage)-\(node)" }
}
