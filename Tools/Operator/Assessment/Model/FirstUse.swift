/// The first use of a file's metadata, which no peer can serve.
struct FirstUse {
  private(set) var node: Int32
  /// Whether another node has used the same.
  private var isShared = false
  /// Its load without peers, until it is shared.
  private var load = Load()

  init(by node: Int32) { self.node = node }

  /// Records a use.
  /// - Parameter load: the part of it that is a first use.
  /// - Returns: the load of first uses that is now known to be shared.
  mutating func add(_ load: Load, by node: Int32) -> Load {
    self.load += load
    isShared = isShared || node != self.node
    return isShared ? exchange(&self.load, with: .zero) : .zero
  }
}
