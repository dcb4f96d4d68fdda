import Terminal

extension Prediction {
  private static let lineWidth = 100

  /// What the ranges leave out, even for a complete capture.
  private static let blindSpots: [String] = [
    "Locks with NFSv3, and the locks of a client that holds a delegation.",
    "More than ten opens of a delegated file that peers do not open, such as a private one.",
    "Files that are private because of an ACL, or of a directory above the mount.",
    "Changes by machines that the capture does not show.",
    "More than one open, for reading, of a file that the same node has written.",
    "Caches that are too small for the job.",
  ]

  /// Whether a share of the savings depends on `serve.private`.
  private var needsPrivate: Bool { savedOnPrivateFiles.larger >= 0.01 }

  /// The deployment that the loads with peers are about, in words.
  public var modelledDeployment: String {
    "p2pnfs as the server" + (needsPrivate ? ", with serve.private" : "")
  }

  /// The verdict in a sentence.
  public var headline: String {
    let hedge = isConfident ? "" : "probably "
    let byDefault: Benefit = Benefit((served ?? .zero) - savedOnPrivateFiles)
    let sparesFiler: Bool = outlooks.contains {
      $0.deployment == .filer && Benefit($0.savedAtLeast) != .notWorthwhile
    }
    let condition: String =
      (sparesFiler ? "" : ", as the server")
      + (needsPrivate && byDefault != .worthwhile ? ", with serve.private" : "")
    return switch verdict {
    case .worthwhile: "p2pnfs is \(hedge)worth trying for this traffic\(condition)."
    case .marginal: "p2pnfs would \(hedge)help little with this traffic."
    case .notWorthwhile: "p2pnfs is \(hedge)not worth installing for this traffic."
    case .unknown: "This capture cannot tell whether p2pnfs would help."
    }
  }

  /// The whole prediction for a terminal. It has no figure if the verdict is unknown.
  public var text: String {
    var sections = [Self.wrapped(([headline] + savings).joined(separator: " ")), ranges]
    if !isConfident {
      sections.append(
        ["The figures are uncertain:"].filter { _ in saved != nil }
          + doubts.flatMap { Self.wrapped(TextTable.printable($0), prefix: "- ") })
    }
    if saved != nil {
      sections.append(
        ["A capture cannot show these, so the savings may be lower:"]
          + Self.blindSpots.flatMap { Self.wrapped($0, prefix: "- ") })
      sections += [loads, Self.wrapped(advice.joined(separator: " "))]
      sections.append(
        table(of: gaining, "LARGEST SAVINGS") { $0.withoutPeers - $0.withPeers })
      sections.append(
        Self.table(
          "WHAT REMAINS AT THE SERVER", remaining.map { ($0.reason.explanation, $0.load) }))
      sections.append(table(of: notGaining, "PATHS THAT WOULD NOT GAIN", \.withPeers))
    }
    return sections.filter { !$0.isEmpty }.map { $0.joined(separator: "\n") }
      .joined(separator: "\n\n")
  }

  private var savings: [String] {
    guard let served else { return [] }
    let hedge = isConfident ? "" : "roughly "
    func share(_ part: KeyPath<Load, Double>) -> String {
      let (least, most) = (servedAtLeast[keyPath: part], servedAtMost[keyPath: part])
      return most - least < 0.02
        ? hedge + Self.percent(served[keyPath: part])
        : "between \(Self.percent(least)) and \(Self.percent(most))"
    }
    var sentences = [
      "Peers would have served \(share(\.bytes)) of the bytes and \(share(\.requests)) of the "
        + (needsPrivate ? "requests, if they may store private files." : "requests.")
    ]
    if let projection {
      sentences.append(
        "If \(projection.nodeCount) nodes behaved like these \(nodeCount), peers would serve "
          + "\(hedge)\(Self.percent(projection.servedAtLeast.bytes)) of the bytes and "
          + "\(Self.percent(projection.servedAtLeast.requests)) of the requests, or more.")
    }
    return sentences
  }

  private var ranges: [String] {
    let rows: [[String]] = outlooks.filter { needsPrivate || !$0.servesPrivate }.map { outlook in
      func range(_ part: KeyPath<Load, Double>) -> String {
        let ends: [Double] = [outlook.savedAtLeast, outlook.savedAtMost].map { $0[keyPath: part] }
        return ends.map { Text.fixed(100 * $0, digits: 0) + "%" }.joined(separator: " to ")
      }
      let place: String = outlook.deployment == .filer ? "in front of your server" : "as the server"
      let setting: String = outlook.servesPrivate ? ", with serve.private" : ""
      return ["p2pnfs " + place + setting, range(\.bytes), range(\.requests)]
    }
    guard !rows.isEmpty else { return [] }
    let rises: Bool = rows.joined().contains { $0.hasPrefix("-") }
    return TextTable.lines([["THE SERVER IS SPARED", "BYTES", "REQUESTS"]] + rows)
      + (rises ? ["A negative share means that the server's load rises."] : [])
  }

  private var loads: [String] {
    guard let withPeers, let peakWithPeers else { return [] }
    let title = "\(nodeCount) NODE\(nodeCount == 1 ? "" : "S") IN \(duration)"
    func row(_ name: String, _ load: Load, _ peak: Load) -> [String] {
      [
        name, Quantity.bytes(load), Text.fixed(load.requests, digits: 0), Quantity.rate(peak.bytes),
        Text.fixed(peak.requests, digits: 0) + "/s",
      ]
    }
    return TextTable.lines([
      [title, "BYTES", "REQUESTS", "PEAK BYTES", "PEAK REQUESTS"],
      row("the server today", withoutPeers, peakWithoutPeers),
      row(
        modelledDeployment, withPeers,
        peakWithPeers),
    ])
  }

  private var duration: String { Quantity.duration(Int(min(timeline.seconds, 1e12).rounded(.up))) }

  private var advice: [String] {
    var sentences: [String] = []
    if let cache, verdict != .notWorthwhile {
      sentences.append(
        "A cache of \(Quantity.bytes(cache.nodeBytes)) (cache.bytes) holds all that a node reads."
      )
      if 3 * (cache.leastNodeBytes / 2) < cache.nodeBytes {
        sentences.append(
          "With \(Quantity.bytes(cache.leastNodeBytes)) each, these nodes would together still "
            + "hold everything, but fetch it from each other more often.")
      }
      if needsPrivate {
        sentences.append(
          "\(Self.percent(savedOnPrivateFiles.bytes)) of the bytes are saved only with "
            + "serve.private, because not every user may read those files.")
      }
      sentences.append("An idle peer adds up to two requests a second, which are not included.")
      sentences.append("Jobs get faster only if the server is busy at such peaks, or is far away.")
    }
    if projection == nil {
      sentences.append(
        "If more than these \(nodeCount) nodes use the server, they may share more: capture all of "
          + "them, or pass their number with --nodes.")
    }
    if servers.count > 1 {
      let names = servers.sorted { $0.value.bytes > $1.value.bytes }.prefix(8)
        .map { "\($0.key) (\(Quantity.bytes($0.value)))" }
      sentences.append(
        "The figures add up \(servers.count) servers: \(names.joined(separator: ", ")). "
          + "Choose one with --server.")
    }
    return sentences
  }

  private func table(of places: [Place], _ title: String, _ load: (Place) -> Load) -> [String] {
    Self.table(title, places.map { ($0.path + ($0.isRemainder ? " (other files)" : ""), load($0)) })
  }

  private static func table(_ title: String, _ rows: [(name: String, load: Load)]) -> [String] {
    guard !rows.isEmpty else { return [] }
    let cells = rows.map {
      [Quantity.bytes($0.load), Text.fixed(max(0, $0.load.requests), digits: 0), $0.name]
    }
    return TextTable.lines([["BYTES", "REQUESTS", title]] + cells, alignedRight: [0, 1])
  }

  private static func percent(_ share: Double) -> String {
    Text.fixed(100 * max(0, share), digits: 0) + "%"
  }

  private static func wrapped(_ text: String, prefix: String = "") -> [String] {
    var lines: [String] = []
    for word in text.split(separator: " ") {
      if let last = lines.last, last.count + 1 + word.count <= lineWidth {
        lines[lines.count - 1] += " " + word
      } else {
        lines.append((lines.isEmpty ? prefix : String(repeating: " ", count: prefix.count)) + word)
      }
    }
    return lines
  }
}
