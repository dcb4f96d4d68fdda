import XDR

/// The arguments of OPEN that a server supports (RFC 9754 §3).
///
///     struct open_arguments4 {
///         bitmap4 oa_share_access; bitmap4 oa_share_deny; bitmap4 oa_share_access_want;
///         bitmap4 oa_open_claim; bitmap4 oa_create_mode;
///     };
///
/// A bit's number is the value of the argument, except in `shareAccessWant`. Each bitmap is kept as
/// its first word, because no other bits are defined and `FileAttributes` is copied often.
public struct OpenArguments4: XDRCodable, Hashable, Sendable {
  public var shareAccess: UInt32
  public var shareDeny: UInt32
  /// Bits 3 to 5 stand for WANT_ANY_DELEG, WANT_NO_DELEG and WANT_CANCEL. The flags from bit 20 on
  /// have the positions that they have in `share_access`.
  public var shareAccessWant: UInt32
  public var openClaim: UInt32
  public var createMode: UInt32

  public init(
    shareAccess: UInt32, shareDeny: UInt32, shareAccessWant: UInt32, openClaim: UInt32,
    createMode: UInt32
  ) {
    self.shareAccess = shareAccess
    self.shareDeny = shareDeny
    self.shareAccessWant = shareAccessWant
    self.openClaim = openClaim
    self.createMode = createMode
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    shareAccess = try Bitmap4(from: &decoder).word0
    shareDeny = try Bitmap4(from: &decoder).word0
    shareAccessWant = try Bitmap4(from: &decoder).word0
    openClaim = try Bitmap4(from: &decoder).word0
    createMode = try Bitmap4(from: &decoder).word0
  }

  public func encode(to encoder: inout XDREncoder) {
    for word in [shareAccess, shareDeny, shareAccessWant, openClaim, createMode] {
      Bitmap4(word).encode(to: &encoder)
    }
  }
}
