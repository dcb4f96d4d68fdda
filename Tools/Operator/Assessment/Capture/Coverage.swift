import Terminal

/// What a capture has and lacks.
public struct Coverage: Codable, Sendable {
  /// The packets to and from the NFS port, and all others.
  public var packets = 0
  public var otherPackets = 0
  /// Those of the others whose link layer is unknown.
  public var unknownLinkPackets = 0
  /// The calls that were captured on both sides of an address translation, and are counted once.
  public var translatedCalls = 0
  /// The packets that the capturing program has reported as dropped. Only a live capture knows.
  public var droppedPackets = 0
  /// The gaps in TCP's sequence numbers, each of which is one or more dropped packets.
  public var gaps = 0
  /// The packets of which only the beginning was captured.
  public var truncatedPackets = 0
  /// The connections with TLS.
  public var tlsConnections = 0
  /// The traffic with TLS or `sec=krb5p`. The number of requests within TLS is unknown.
  public var encrypted = Load()
  /// The traffic that is incomplete or is not NFSv3 or NFSv4.
  public var unreadable = Load()
  /// The complete replies that tshark has decoded only in part, because it is too old for them.
  public var partlyDecodedReplies = 0
  /// The listings of which only the first entries were decoded.
  public var cutListings = 0
  /// The pNFS layouts that clients have got.
  public var layouts = 0
  /// The nodes that had mounted before the capture began.
  public var earlierMounts = 0
  /// The connections, files and blocks that were forgotten to bound the memory.
  public var forgotten = 0
  /// Why the capture was not read to its end, if it was not.
  public var earlyEnd: String?

  /// Returns sentences on each flaw and its remedy.
  func doubts(nodeCount: Int) -> [String] {
    var doubts: [String] = []
    func add(if condition: Bool, _ sentences: @autoclosure () -> String) {
      if condition { doubts.append(sentences()) }
    }
    let reported = droppedPackets > 0 ? "reported as dropped: \(droppedPackets); " : ""
    add(
      if: gaps + droppedPackets > 0,
      "The capture has dropped packets (\(reported)gaps in TCP streams: \(gaps)). Use a larger "
        + "capture buffer, or capture on a few nodes.")
    add(
      if: truncatedPackets > 0,
      "The capture has truncated \(truncatedPackets) of \(packets) packets. That hides listings "
        + "and how well the data compresses, so the savings may be higher. Capture with -s 0.")
    add(
      if: cutListings > 0 && truncatedPackets == 0,
      "\(cutListings) directory listings were too long to decode completely, so the savings may be "
        + "higher.")
    add(
      if: unknownLinkPackets > 0,
      "\(unknownLinkPackets) packets were skipped, because their link layer is unknown. Capture "
        + "with 'tcpdump -i any'.")
    add(
      if: layouts > 0,
      "The server uses pNFS, so the capture may lack the file data. Capture nodes that mount with "
        + "vers=4.0.")
    add(
      if: earlierMounts > 0,
      "The capture does not show the mount on \(earlierMounts) of \(nodeCount) nodes. If it starts "
        + "after the mount, it lacks what they had cached, and some names and sizes. Let nodes "
        + "mount anew during the capture.")
    add(
      if: encrypted != .zero,
      "Some traffic is encrypted: \(Quantity.bytes(encrypted)) (TLS connections: "
        + "\(tlsConnections); requests with krb5p: \(Int(encrypted.requests))). Capture a few "
        + "nodes without encryption.")
    add(
      if: unreadable != .zero,
      "Some traffic cannot be decoded: \(Quantity.bytes(unreadable)) (known requests: "
        + "\(Int(unreadable.requests))). It is incomplete, was captured in only one direction, or "
        + "is neither NFSv3 nor an NFSv4 that this tshark knows.")
    add(
      if: partlyDecodedReplies > 0,
      "tshark could not fully decode \(partlyDecodedReplies) replies. Use a newer version, such as "
        + "4.6.")
    add(
      if: forgotten > 0,
      "To limit its memory, assess has dropped its records of \(forgotten) connections, files or "
        + "blocks. The savings may be higher. Assess a shorter capture, or fewer nodes.")
    add(if: earlyEnd != nil, "The capture was not read to its end: \(earlyEnd ?? "")")
    return doubts
  }
}
