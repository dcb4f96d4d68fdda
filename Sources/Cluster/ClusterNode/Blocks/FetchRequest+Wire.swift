import ClusterRPC
import ClusterWire
import Swarm

extension FetchRequest {
  /// The arguments of the call.
  public var wire: FETCH1args {
    FETCH1args(
      file: file.wire, index: indices.lowerBound, count: UInt32(indices.count), isDemand: isDemand,
      rank: rank.rawValue, excluded: excluded)
  }
}

extension MemberCall {
  /// Decodes a FETCH and splits it into one call per block. Call it from `received`.
  /// - Returns: nil if the request is invalid, in which case it has been answered.
  public func fetchRequest() -> (request: FetchRequest, calls: [MemberCall])? {
    guard let arguments = try? FETCH1args(xdr: body),
      arguments.count <= Chunk.blockCount - arguments.index % Chunk.blockCount
    else {
      refuse()
      return nil
    }
    let calls = split(Int(arguments.count))
    guard let file = BlockFile(arguments.file) else {
      for call in calls { call.reply(FETCH1res.refused) }
      return nil
    }
    let request = FetchRequest(
      file: file, indices: arguments.index..<arguments.index + arguments.count,
      isDemand: arguments.isDemand, rank: Rank(arguments.rank), excluded: arguments.excluded)
    return (request, calls)
  }
}

extension FetchRefusal {
  /// The reply that expresses this refusal.
  public var wire: FETCH1res {
    switch self {
    case .missing: .missing
    case .busy: .busy
    case .elsewhere(let member, let rank): .elsewhere(member: member, rank: rank.rawValue)
    case .gone: .gone
    case .stalled: .stalled
    }
  }
}
