import CKerberos
import NIOCore
import Telemetry

/// The failure of a GSS-API call (RFC 2744 §3.9).
public struct GSSError: Error, Sendable, CustomStringConvertible {
  /// The generic status code.
  public let major: UInt32
  /// The Kerberos error code, or 0.
  public let minor: UInt32
  public let description: String

  /// Creates a GSS_S_FAILURE.
  public init(_ description: String) {
    major = 13 << 16
    minor = 0
    self.description = description
  }

  /// The library keeps the detailed message for each thread, so it is copied immediately.
  private init(major: UInt32, minor: UInt32) {
    var (ignored, position, text): (UInt32, UInt32, _) = (0, 0, gss_buffer_desc())
    let (code, type) = minor == 0 ? (major, GSS_C_GSS_CODE) : (minor, GSS_C_MECH_CODE)
    gss_display_status(&ignored, code, type, nil, &position, &text)
    self.major = major
    self.minor = minor
    description = String(buffer: text.take())
  }

  /// Makes a call that returns the major status and stores the minor one.
  @discardableResult
  static func check(_ call: (inout UInt32) -> UInt32) throws(GSSError) -> UInt32 {
    var minor: UInt32 = 0
    let major = call(&minor)
    guard ckerberos_is_error(major) == 0 else { throw GSSError(major: major, minor: minor) }
    return major
  }

  /// Whether a ticket was issued for a key that is older than those in the keytab. Only the
  /// library's message tells which of the two has the older version.
  var isTicketOutdated: Bool { description.contains("ticket is likely out of date") }

  /// The error code for the client. rpc.gssd replaces a cached ticket only after
  /// KRB5KRB_AP_ERR_BAD_INTEGRITY. After any other error it sends the same one until that expires.
  public var minorForClient: UInt32 {
    isTicketOutdated ? UInt32(truncatingIfNeeded: KRB5KRB_AP_ERR_BAD_INTEGRITY) : minor
  }

  /// The fault in the set-up that makes a server refuse a ticket with this error, if there is one.
  public var cause: Problem.Kind? {
    switch Int(Int32(bitPattern: minor)) {
    case KRB5KRB_AP_ERR_BADKEYVER, KRB5KRB_AP_ERR_BAD_INTEGRITY: .kerberosKeyStale
    case KRB5KRB_AP_ERR_NOT_US, KRB5KRB_AP_ERR_NOKEY: .kerberosPrincipalMissing
    case KRB5KRB_AP_ERR_SKEW, KRB5KRB_AP_ERR_TKT_NYV, KRB5KRB_AP_ERR_TKT_EXPIRED: .kerberosClockSkew
    default: nil
    }
  }
}
