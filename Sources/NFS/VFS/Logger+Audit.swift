import Logging
import NFSv4
import NIOCore
import ONCRPC
import Telemetry

extension Logger {
  /// Writes an audit record with an NFS caller's address and its uid or Kerberos principal.
  public func audit(_ event: AuditEvent, by caller: Caller, object: String) {
    var details: Logger.Metadata = [:]
    if case .sys(let uid, _, _) = caller.principal { details["uid"] = "\(uid)" }
    if let principal = caller.principal.kerberos { details["principal"] = "\(principal)" }
    audit(event, caller: caller.addressText, object: object, details: details)
  }

  /// Writes an audit record about a file, or about the entry `name` of a directory.
  /// - Parameter path: the path of `handle`. If it is unknown, the record has the handle in hex.
  public func audit(
    _ event: AuditEvent, by caller: Caller, handle: NfsFh4, path: String? = nil,
    name: [UInt8]? = nil
  ) {
    let digits: [String] = handle.bytes.readableBytesView.map { byte in
      (byte < 16 ? "0" : "") + String(byte, radix: 16)
    }
    var object = path ?? "fh:\(digits.joined())"
    if let name {
      object += (object.hasSuffix("/") ? "" : "/") + String(decoding: name, as: UTF8.self)
    }
    audit(event, by: caller, object: object)
  }
}

extension Caller {
  /// The address, for messages.
  public var addressText: String {
    (try? SocketAddress(packedIPAddress: ByteBuffer(bytes: address), port: 0))?.ipAddress
      ?? "unknown"
  }
}
