import NIOCore
import XDR

/// The body of a REPORT call or reply. A peer sends its status to the MDS, and the reply carries
/// the operator's jobs. Both bodies are JSON, because operators and their tools read them, and
/// unknown keys are ignored. An empty body means that nothing has changed since the last call.
///
///     struct REPORT1args { opaque report<65536>; };
///     struct REPORT1res  { opaque jobs<65536>; };
public struct REPORT1: XDRCodable, Hashable, Sendable {
  /// The maximum length of a body, in bytes.
  public static let limitBytes = 65_536

  /// The empty body. In a call, it means that the peer's status is unchanged. In a reply, it means
  /// that the previous reply is still valid.
  public static let unchanged = Self(json: ByteBuffer())
  /// The reply to ``unchanged`` that asks the peer to send a full report.
  public static let reportNeeded = Self(json: ByteBuffer(string: "{}"))

  public var json: ByteBuffer

  public init(json: ByteBuffer) {
    self.json = json
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    json = try decoder.opaque(limit: Self.limitBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(json)
  }
}

/// The result of REPORT. It includes the version of the cache rules, so that the peer need not poll
/// for it with KEEP.
///
///     struct REPORT1reply { REPORT1res jobs; KEEP1res rules; };
public struct REPORT1reply: XDRCodable, Hashable, Sendable {
  public var jobs: REPORT1
  public var rules: KEEP1res

  public init(jobs: REPORT1, rules: KEEP1res) {
    self.jobs = jobs
    self.rules = rules
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    jobs = try REPORT1(from: &decoder)
    rules = try KEEP1res(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    jobs.encode(to: &encoder)
    rules.encode(to: &encoder)
  }
}
