import NFSSessions
import NFSv4

/// The arguments of an asynchronous COPY (RFC 7862 §15.2).
public struct CopyRequest: Hashable, Sendable {
  public let clientid: Clientid4
  public let source: NfsFh4
  public let target: NfsFh4
  public let sourceOffset: UInt64
  public let targetOffset: UInt64
  /// The number of bytes to copy.
  public let count: UInt64

  /// Creates a request to copy `count` bytes.
  public init(
    clientid: Clientid4, source: NfsFh4, target: NfsFh4, sourceOffset: UInt64,
    targetOffset: UInt64, count: UInt64
  ) {
    self.clientid = clientid
    self.source = source
    self.target = target
    self.sourceOffset = sourceOffset
    self.targetOffset = targetOffset
    self.count = count
  }
}

/// A copy that continues in slices after the reply to COPY.
///
/// A copy runs, then ends with a CB_OFFLOAD, and is removed when the client replies to that. A copy
/// cancelled by OFFLOAD_CANCEL or by closing its open is removed immediately, or after the current
/// slice, without a callback.
public struct BackgroundCopy: Sendable {
  public let stateid: Stateid4
  public let request: CopyRequest
  /// The open or delegation that authorizes the writes.
  let basis: StateidOther
  /// The write verifier at the start of the copy. If data is lost later, the client sees a mismatch
  /// and copies again.
  public let verifier: Verifier4
  let grantedBy: CallID
  /// The number of bytes copied so far.
  public internal(set) var done: UInt64 = 0
  /// Whether a slice is being copied.
  var isBusy = false
  var isCancelled = false
  /// The final status; nil while the copy runs.
  public internal(set) var end: Nfsstat4?
}

/// The result of an asynchronous copy, for CB_OFFLOAD (RFC 7862 §16.1).
public struct CopyNotice: Sendable {
  public let clientid: Clientid4
  public let stateid: Stateid4
  /// The destination file.
  public let file: NfsFh4
  public let outcome: OffloadInfo4
  public let grantedBy: CallID
}
