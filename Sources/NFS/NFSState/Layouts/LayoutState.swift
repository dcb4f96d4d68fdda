import NFSv4
import Placement
import Support

/// One client's read layout for a whole file (RFC 8881 §12.5).
///
/// A layout is held, may be recalled, and is removed when it is returned.
public struct LayoutState: Sendable {
  public var stateid: Stateid4
  public let clientid: Clientid4
  public let file: NfsFh4
  /// The data server that the stripe indices select.
  public internal(set) var dataServer: UInt64
  /// The distance from the client to that data server.
  public internal(set) var distance = Distance.elsewhere
  public internal(set) var recalled: Instant?
  /// Whether a data server has asked for a grant on this file for this client.
  public internal(set) var wasUsed = false
  /// Whether the layout carries a `SignedGrant`, so that the MDS does not learn of its use.
  public internal(set) var isSigned = false
  /// The disjoint ranges that the client has returned. It still holds the rest.
  var returned: [FileLocks.Span] = []

  /// The maximum number of returned ranges. Further ranges count as held until the whole layout is
  /// returned.
  static let returnedLimit = 64

  /// Records that the client returned a range.
  /// - Returns: whether the whole layout has now been returned.
  mutating func recordReturn(_ span: FileLocks.Span) -> Bool {
    var whole = span
    let others = returned.filter { part in
      guard whole.touches(part) else { return true }
      whole = FileLocks.Span(first: min(whole.first, part.first), last: max(whole.last, part.last))
      return false
    }
    if others.count < Self.returnedLimit { returned = others + [whole] }
    return whole == .all
  }
}
