/// Changes the gossip key in three steps, so that members one step apart understand each other.
enum GossipKeyRotation: Equatable, Sendable {
  case settled([UInt8])
  case announced(old: [UInt8], new: [UInt8])
  case switched(old: [UInt8], new: [UInt8])

  /// The gossip keys of this step. Members send with the first key and accept all of them.
  var keys: [[UInt8]] {
    switch self {
    case .settled(let key): [key]
    case .announced(let old, let new): [old, new]
    case .switched(let old, let new): [new, old]
    }
  }

  /// Returns the next step towards `target`. A rotation in progress is completed first.
  func step(towards target: [UInt8]) -> GossipKeyRotation {
    switch self {
    case .announced(let old, let new): .switched(old: old, new: new)
    case .settled(let key), .switched(_, let key):
      key == target ? .settled(key) : .announced(old: key, new: target)
    }
  }

  static func newKey() -> [UInt8] { (0..<32).map { _ in UInt8.random(in: .min ... .max) } }
}
