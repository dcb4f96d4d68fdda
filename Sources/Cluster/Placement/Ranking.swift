import Support

/// A data server that could be chosen.
public struct Candidate: Hashable, Sendable {
  public var id: UInt64
  /// The data server's addresses.
  public var addresses: [HostAddress]
  /// The source address of its session with the MDS, which differs from its own addresses behind
  /// NAT. Clients on the same node appear with this address too.
  public var origin: HostAddress?
  public var locality: Locality
  /// Its self-reported queueing delay for a READ, in seconds.
  public var queueSeconds: Double
  /// Whether it has been busy for a while, which ranks it behind equally near candidates.
  public var isOverloaded: Bool

  public init(
    id: UInt64, addresses: [HostAddress], origin: HostAddress? = nil, locality: Locality,
    queueSeconds: Double = 0, isOverloaded: Bool = false
  ) {
    self.id = id
    self.addresses = addresses
    self.origin = origin
    self.locality = locality
    self.queueSeconds = queueSeconds
    self.isOverloaded = isOverloaded
  }
}

/// A client that needs a data server.
public struct ClientLocation: Hashable, Sendable {
  /// The client's address.
  public var address: HostAddress
  public var locality: Locality
  /// The client is not sent to a data server that is farther away than this.
  public var maxDistance: Distance

  public init(address: HostAddress, locality: Locality, maxDistance: Distance = .elsewhere) {
    self.address = address
    self.locality = locality
    self.maxDistance = maxDistance
  }
}

/// A candidate with its distance from the client.
public struct RankedCandidate: Hashable, Sendable {
  public var id: UInt64
  public var distance: Distance
}

/// Ranks data servers for a client by distance, and then by whether they are overloaded. Ties are
/// broken by rendezvous hashing, so a client keeps its data server as others come and go. The top
/// two are swapped if they are otherwise equal and the second is much less busy.
public enum Ranking {
  /// Returns the distance to a candidate, regardless of the client's `maxDistance`.
  /// - Returns: nil if the candidate has no address of the client's IP version and scope. The
  ///   client would fail to connect and then not retry for minutes.
  public static func distance(from client: ClientLocation, to candidate: Candidate) -> Distance? {
    let hasAddress = candidate.addresses.contains {
      $0.hasSameVersion(as: client.address) && $0.isMeaningful(to: client.address)
    }
    guard hasAddress else { return nil }
    if candidate.addresses.contains(client.address) { return .sameAddress }
    if candidate.origin == client.address { return .sameNode }
    return Distance(from: client.locality, to: candidate.locality)
  }

  /// The distance to a candidate, or nil if the client must not be sent there.
  public static func allowedDistance(
    from client: ClientLocation, to candidate: Candidate
  ) -> Distance? {
    distance(from: client, to: candidate).flatMap { $0 <= client.maxDistance ? $0 : nil }
  }

  /// The sort key of a candidate.
  private struct Standing: Comparable {
    let candidate: RankedCandidate
    let isOverloaded: Bool
    let lot: UInt64
    let queueSeconds: Double

    static func < (one: Standing, other: Standing) -> Bool {
      let (near, far) = (one.candidate, other.candidate)
      if near.distance != far.distance { return near.distance < far.distance }
      if one.isOverloaded != other.isOverloaded { return other.isOverloaded }
      return (one.lot, near.id) < (other.lot, far.id)
    }
  }

  /// Returns the candidates that the client can reach, best first. The order depends only on the
  /// arguments.
  /// - Parameters:
  ///   - hysteresis: the difference in queueing delay that justifies choosing the second candidate.
  ///   - limit: the number of results wanted, at least 2. A small limit takes a single pass instead
  ///     of a sort.
  public static func ranked(
    _ candidates: some Sequence<Candidate>, for client: ClientLocation,
    hysteresis: Duration = Policy.fields.clientHysteresis.default, limit: Int = .max
  ) -> [RankedCandidate] {
    let seed = client.address.reduce(UInt64(0xcbf2_9ce4_8422_2325)) {
      ($0 ^ UInt64($1)) &* 0x100_0000_01b3
    }
    var order: [Standing] = []
    for candidate in candidates {
      guard let distance = allowedDistance(from: client, to: candidate) else { continue }
      let standing = Standing(
        candidate: RankedCandidate(id: candidate.id, distance: distance),
        isOverloaded: candidate.isOverloaded,
        lot: mix64(seed ^ mix64(candidate.id)),
        queueSeconds: candidate.queueSeconds)
      guard limit < .max else {
        order.append(standing)
        continue
      }
      if order.count == limit, let last = order.last, !(standing < last) { continue }
      order.insert(standing, at: order.firstIndex { standing < $0 } ?? order.count)
      if order.count > limit { order.removeLast() }
    }
    if limit == .max { order.sort() }
    if order.count >= 2, order[0].candidate.distance == order[1].candidate.distance,
      order[0].isOverloaded == order[1].isOverloaded,
      order[0].queueSeconds > 1.5 * order[1].queueSeconds + hysteresis.inSeconds
    {
      order.swapAt(0, 1)
    }
    return order.map(\.candidate)
  }

  /// The best candidate; nil when there is none.
  public static func best(
    _ candidates: some Sequence<Candidate>, for client: ClientLocation
  ) -> RankedCandidate? {
    ranked(candidates, for: client).first
  }
}
