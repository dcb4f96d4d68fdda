import CLinux

/// Divides this machine's CPUs among the nodes of a storm.
public enum ProcessorShare {
  /// Returns a command prefix that pins one of `count` nodes to its share of the CPUs, at least
  /// one. The node's programs size their thread pools accordingly.
  /// - Parameter index: the node's index, starting at 0.
  public static func prefix(forNode index: Int, of count: Int) -> [String] {
    var mask = [UInt64](repeating: 0, count: 16)
    guard clinux_get_processors(0, &mask, mask.count) > 0 else { return [] }
    let allowed = (0..<64 * mask.count).filter { mask[$0 / 64] >> ($0 % 64) & 1 == 1 }
    let each = max(1, allowed.count / count)
    let share = (0..<each).map { String(allowed[(index * each + $0) % allowed.count]) }
    return ["taskset", "--cpu-list", share.joined(separator: ",")]
  }
}
