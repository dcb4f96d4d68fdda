import Terminal

extension Observation {
  /// The observation formatted for a terminal.
  public var text: String {
    var lines = ["Clients read \(Quantity.bytes(readBytes)) in \(Quantity.ratio(seconds)) s", ""]
    lines += TextTable.lines([["", "MEASURED", "IDEAL", ""]] + rows, alignedRight: [1, 2])
    lines += CulpritReport.lines(culprits)
    lines += Self.peers("Overloaded peers (upload above 1.5 times the mean)", overloaded)
    lines += Self.peers("Idle peers (upload below 0.2 times the mean)", idle)
    if !files.isEmpty {
      lines += ["", "Hot files"]
      lines += TextTable.lines(
        files.prefix(5).map { file in
          [
            "  " + (file.path ?? "(no name)"), Quantity.rate(file.bytesPerSecond),
            file.peers == 1 ? "1 peer" : "\(file.peers) peers",
          ]
        }, alignedRight: [1])
    }
    lines += choices
    if lost > 0 { lines += ["", "\(lost) reads are missing because the trace buffer was full"] }
    return lines.joined(separator: "\n")
  }

  private var rows: [[String]] {
    let duplicates =
      receivedBytes > 0 ? Quantity.percent(Double(duplicateBytes) / Double(receivedBytes)) : "-"
    return [
      [
        "Origin fetches per block", Self.times(fromServer.ratio), "1.00 times",
        "\(Quantity.bytes(fromServer.bytes)) of \(Quantity.bytes(fromServer.differentBytes))",
      ],
      [
        "Transfers into a rack per block", Self.times(intoRacks.ratio), "1.00 times",
        "\(Quantity.bytes(intoRacks.bytes)) of \(Quantity.bytes(intoRacks.differentBytes))",
      ],
      ["Busiest peer's upload / mean", Self.times(imbalance), "1.00 times", ""],
      [
        "Duplicate blocks received", duplicates, "0.0%",
        "\(Quantity.bytes(duplicateBytes)) of \(Quantity.bytes(receivedBytes)), compressed",
      ],
    ]
  }

  private static func times(_ ratio: Double?) -> String {
    ratio.map { ratio in
      let hundredths = Int((min(ratio, 1e9) * 100).rounded())
      return "\(hundredths / 100).\(hundredths / 10 % 10)\(hundredths % 10) times"
    } ?? "-"
  }

  private static func peers(_ what: String, _ peers: [Peer]) -> [String] {
    guard !peers.isEmpty else { return [] }
    var lines = ["", "\(what): \(peers.count)"]
    lines += TextTable.lines(
      peers.prefix(8).map { peer in
        [
          "  " + peer.name, peer.rack, "up", Quantity.rate(peer.sentBytesPerSecond), "down",
          Quantity.rate(peer.receivedBytesPerSecond),
        ]
      }, alignedRight: [3, 5])
    return lines
  }

  /// The lines that explain a sample of tracker decisions.
  private var choices: [String] {
    guard !decisions.isEmpty else { return [] }
    var lines = ["", "Sample of source choices (costs in seconds; the lowest wins)"]
    for decision in decisions.prefix(8) {
      let others = decision.candidates.map { "\($0.name) \(Quantity.ratio($0.seconds))" }
        .joined(separator: ", ")
      let reason = decision.rule == "chain" ? "previous reader in the chain" : "lowest cost"
      let blocks = "\(decision.file ?? "a file"), from block \(decision.block)"
      lines.append(
        TextTable.printable(
          "  \(decision.requester) fetches \(blocks), from \(decision.parent): "
            + "\(reason) (\(others))"))
    }
    return lines
  }
}
