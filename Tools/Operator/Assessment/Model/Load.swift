/// An amount of work for a server, or in ``Prediction/saved`` a share of it.
public struct Load: Codable, Hashable, Sendable, AdditiveArithmetic {
  /// The size of the RPC messages in both directions, without the headers of TCP and IP.
  public var bytes = 0.0
  /// The number of RPCs.
  public var requests = 0.0

  public static let zero = Load()

  public static func + (left: Load, right: Load) -> Load {
    Load(bytes: left.bytes + right.bytes, requests: left.requests + right.requests)
  }

  public static func - (left: Load, right: Load) -> Load { left + right * -1 }

  static func * (load: Load, factor: Double) -> Load {
    Load(bytes: load.bytes * factor, requests: load.requests * factor)
  }

  /// Returns this load's share of another.
  func share(of whole: Load) -> Load {
    Load(bytes: bytes / max(1, whole.bytes), requests: requests / max(1, whole.requests))
  }

  func limited(to limit: Load) -> Load {
    Load(bytes: min(bytes, limit.bytes), requests: min(requests, limit.requests))
  }

  /// The larger of two shares.
  var larger: Double { max(bytes, requests) }
}

extension Load {
  init(bytes: Int, requests: Int) { self.init(bytes: Double(bytes), requests: Double(requests)) }
}
