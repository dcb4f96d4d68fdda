import XDR

/// Asks the MDS which distributed files were recently deleted or made private. The peer then sends
/// KEEP for those that it holds, instead of for its whole cache.
///
///     struct WITHDRAWN1args { uint64_t since; };  /* an earlier value of KEEP1res.withdrawals */
public struct WITHDRAWN1args: XDRCodable, Hashable, Sendable {
  public var since: UInt64

  public init(since: UInt64) { self.since = since }

  public init(from decoder: inout XDRDecoder) throws(XDRError) { since = try decoder.uint64() }

  public func encode(to encoder: inout XDREncoder) { encoder.uint64(since) }
}

/// The result of WITHDRAWN.
///
///     union WITHDRAWN1res switch (bool known) {
///         case TRUE:  uint64_t files<8192>;  /* first halves of file identities */
///         case FALSE: void;                  /* the log does not reach back that far */
///     };
public struct WITHDRAWN1res: XDRCodable, Hashable, Sendable {
  public var files: [UInt64]?

  public init(files: [UInt64]?) { self.files = files }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    guard try decoder.bool() else { return }
    let list: [UInt64] = try decoder.array(limit: KEEP1args.fileLimit, elementBytes: 8) {
      d throws(XDRError) in try d.uint64()
    }
    files = list
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.bool(files != nil)
    if let files { encoder.array(files) { $1.uint64($0) } }
  }
}
