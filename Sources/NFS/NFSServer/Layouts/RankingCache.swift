import Placement
import Support

/// Caches the best data servers for each client until an input of the ranking changes. In a boot
/// storm each client requests thousands of layouts, and ranking a thousand data servers costs more
/// than the rest of a LAYOUTGET.
struct RankingCache: Sendable {
  /// The cache key. It includes the export, because an export can restrict which peers serve it.
  struct Question: Hashable, Sendable {
    let client: ClientLocation
    let exportID: UInt32
    var usesKerberos = false
    /// Whether `ServePolicy.peersTrusted` limits the choice.
    var needsTrust = false
  }

  /// The number of candidates that LAYOUTGET needs: the best, and a fallback if that one failed.
  static let choiceCount = 2

  private var replies = BoundedCache<Question, [RankedCandidate]>(capacity: 16_384)
  /// The `DeviceRegistry.choiceGeneration` for which the cached rankings are valid.
  private var generation: UInt64 = 0

  var count: Int { replies.count }

  mutating func expire(now: Instant) { replies.expire(now: now) }

  func ranking(for question: Question, at generation: UInt64) -> [RankedCandidate]? {
    generation == self.generation ? replies[question] : nil
  }

  mutating func record(_ ranked: [RankedCandidate], to question: Question, at generation: UInt64) {
    guard generation >= self.generation else { return }
    if generation > self.generation { replies.removeAll() }
    self.generation = generation
    replies[question] = ranked
  }
}
