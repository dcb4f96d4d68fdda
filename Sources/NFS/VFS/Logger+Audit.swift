import Logging
import NFSv4
import NIOCore
import ONCRPC
import Telemetry

extension Logger {
  /// Writes an audit record with an NFS caller's address and the uid that it claims.
  public func audit(_ event: AuditEvent, by caller: Caller, object: String) {
    let address = try? SocketAddress(packedIPAddress: ByteBuffer(bytes: caller.address), port: 0)
    var details: Logger.Metadata = [:]
    if case .sys(let uid, _, _) = caller.principal { details["uid"] = "\(uid)" }
    audit(event, caller: address?.ipAddress ?? "unknown", object: object, details: details)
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
