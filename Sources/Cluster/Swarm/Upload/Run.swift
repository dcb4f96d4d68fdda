import Support

/// Consecutive blocks of a file that are read and sent together, which saves thread switches and
/// system calls.
public enum Run {
  /// The maximum number of blocks in a run. Runs end at multiples of it.
  static let blockLimit: UInt32 = 16
  /// The rate from which a link carries runs. On a slower one, a run would delay other members.
  static let leastBytesPerSecond = 50e6
  /// The longest time for which a run may occupy the link, in seconds.
  static let limitSeconds = 0.1

  static func continues(_ key: BlockKey, with next: BlockKey) -> Bool {
    next.version == key.version && next.index == key.index &+ 1 && next.index % blockLimit != 0
  }

  /// Groups the blocks that directives send into runs.
  public static func all(in directives: [UploadDirective]) -> [[(
    token: ExchangeToken, key: BlockKey
  )]] {
    var runs: [[(token: ExchangeToken, key: BlockKey)]] = []
    for case .send(let token, let key) in directives {
      if let last = runs.last?.last, continues(last.key, with: key) {
        runs[runs.count - 1].append((token, key))
      } else {
        runs.append([(token, key)])
      }
    }
    return runs
  }
}
