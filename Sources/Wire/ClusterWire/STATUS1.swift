import XDR

/// The result of STATUS, which shows that a member is alive. `queued` is true if the caller's
/// requests are waiting there for a parent, a block or an upload slot, so that no data is to be
/// expected yet.
///
///     struct STATUS1res { bool queued; };
public struct STATUS1res: XDRCodable, Hashable, Sendable {
  public var isQueued: Bool

  public init(isQueued: Bool) {
    self.isQueued = isQueued
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    isQueued = try decoder.bool()
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.bool(isQueued)
  }
}
