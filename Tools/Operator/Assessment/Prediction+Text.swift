import Terminal

extension Prediction {
  private static let lineWidth = 100

  /// The verdict in a sentence.
  public var headline: String {
    let hedge = isConfident ? "" : "probably "
    return switch verdict {
    case .worthwhile: "p2pnfs is \(hedge)worth trying for this traffic."
    case .marginal: "p2pnfs would \(hedge)help little with this traffic."
    case .notWorthwhile: "p2pnfs is \(hedge)not worth installing for this traffic."
    case .unknown: "This capture cannot tell whether p2pnfs would help."
    }
  }

  /// The whole prediction for a terminal. It has no figure if the verdict is unknown.
  public var text: String {
    var sections = [Self.wrapped(([headline] + savings).joined(separator: " "))]
    if !isConfident {
      sections.append(
        ["The figures are uncertain:"].filter { _ in saved != nil }
          + doubts.flatMap { Self.wrapped(TextTable.printable($0), prefix: "- ") })
    }
    if saved != nil {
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
    guard let served, let saved else { return [] }
    let hedge = isConfident ? "" : "roughly "
    func share(_ part: KeyPath<Load, Double>) -> String {
      let (least, most) = (servedAtLeast[keyPath: part], servedAtMost[keyPath: part])
      return most - least < 0.02
        ? hedge + Self.percent(served[keyPath: part])
        : "between \(Self.percent(least)) and \(Self.percent(most))"
    }
    func change(_ share: Double) -> String {
      let amount = Self.percent(abs(share)) + (share < 0 ? " more" : " fewer")
      return hedge + (abs(share) < 0.005 ? "as many" : amount)
    }
    var sentences = [
      "Peers would have served \(share(\.bytes)) of the bytes and \(share(\.requests)) of the "
        + "requests.",
      "In all, the server would have handled \(change(saved.bytes)) bytes and "
        + "\(change(saved.requests)) requests, including the effects of compression, larger reads "
        + "and the requests that busy peers add.",
    ]
    if let projection {
      sentences.append(
        "If \(projection.nodeCount) nodes behaved like these \(nodeCount), peers would serve "
          + "\(hedge)\(Self.percent(projection.servedAtLeast.bytes)) of the bytes and "
          + "\(Self.percent(projection.servedAtLeast.requests)) of the requests, or more.")
    }
    return sentences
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
      row("with peers", withPeers, peakWithPeers),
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
      if savedOnPrivateFiles.larger >= 0.01 {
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
