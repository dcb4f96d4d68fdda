/// A way of deploying p2pnfs, which decides whose load a prediction is about.
public enum Deployment: String, CaseIterable, Codable, Sendable {
  /// An MDS replaces the server, and exports its disks. The load is that of the MDS.
  case server
  /// An MDS runs in front of the server, which keeps the files. The load is that of the server.
  case filer
}

/// By how much the server's load falls in one deployment.
public struct Outlook: Codable, Sendable {
  public var deployment: Deployment
  /// Whether the exports have `serve.private`. All other settings have their defaults.
  public var servesPrivate: Bool
  /// The ends of the range, as shares of today's load. They are negative if the load rises.
  public var savedAtLeast: Load
  public var savedAtMost: Load
}

extension Outlook {
  /// What a range allows for the model's remaining errors, as shares of today's load. The larger
  /// one is at the low end, because a site should not get less than it was promised.
  private static let margin: Span = Span(
    least: Load(bytes: 0.01, requests: 0.01), most: Load(bytes: 0.06, requests: 0.1))

  /// Returns the share that may be promised of one that the model has computed. The model is least
  /// exact where peers save about half, so up to ten more points are held back there.
  private static func promise(_ saved: Load) -> Load {
    func reduced(_ share: Double) -> Double { share - 0.4 * max(0, share * (1 - share)) }
    return Load(bytes: reduced(saved.bytes), requests: reduced(saved.requests)) - margin.most
  }

  /// Returns the outlook for each deployment, without `serve.private` and with it.
  /// - Parameter hidden: the traffic that could not be decoded, of which nothing or all may remain.
  static func all(of model: LoadModel, hidden: Load) -> [Outlook] {
    let before: Load = model.withoutPeers + hidden
    return Deployment.allCases.flatMap { deployment in
      [false, true].map { servesPrivate in
        let cost: Span = model.cost(in: deployment, servesPrivate: servesPrivate)
        return Outlook(
          deployment: deployment, servesPrivate: servesPrivate,
          savedAtLeast: promise((model.withoutPeers - cost.most).share(of: before)),
          savedAtMost: ((before - cost.least).share(of: before) + margin.least)
            .limited(to: Load(bytes: 1.0, requests: 1)))
      }
    }
  }
}
