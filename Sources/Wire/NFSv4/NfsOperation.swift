import XDR

/// An NFS operation: its number, argument type and result type.
///
/// A result consists of a status and, for `NFS4_OK`, a `Resok`. Some operations also return data
/// with an error status; `encodeRefusal` writes it and `skipRefusal` reads it.
public protocol NfsOperation {
  associatedtype Arguments: XDRCodable & Sendable
  associatedtype Resok: XDRCodable & Sendable

  static var opnum: NfsOpnum4 { get }

  /// Encodes the data that follows an error status. Most operations have none.
  static func encodeRefusal(_ status: Nfsstat4, to encoder: inout XDREncoder)

  /// Skips the data that `encodeRefusal` writes.
  /// - Throws: `XDRError` if that data is truncated or malformed.
  static func skipRefusal(_ status: Nfsstat4, from decoder: inout XDRDecoder) throws(XDRError)
}

extension NfsOperation {
  public static func encodeRefusal(_ status: Nfsstat4, to encoder: inout XDREncoder) {}
  public static func skipRefusal(
    _ status: Nfsstat4, from decoder: inout XDRDecoder
  ) throws(XDRError) {}
}

/// A callback operation: the backchannel's counterpart of `NfsOperation`.
public protocol NfsCbOperation {
  associatedtype Arguments: XDRCodable & Sendable
  associatedtype Resok: XDRCodable & Sendable

  static var opnum: NfsCbOpnum4 { get }
}
