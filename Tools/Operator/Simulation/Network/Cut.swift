/// A one-way network partition between two sets of nodes.
struct Cut {
  /// The reason for the cut: an injected partition, or a node's power failure.
  enum Cause: Equatable {
    case partition
    case power(Int32)
  }

  var cause: Cause
  /// Set membership, indexed by node.
  var from: [Bool]
  var to: [Bool]

  /// Returns whether this cut blocks traffic from `source` to `destination`.
  func blocks(_ source: Int32, _ destination: Int32) -> Bool {
    from[Int(source)] && to[Int(destination)]
  }
}
