import NFSv4
import NIOCore
import Testing
import XDR

extension ValidErrors {
  private static let byOperation = Dictionary(
    uniqueKeysWithValues: all.map { ($0.operation, Set($0.errors)) })

  /// Records an issue if a reply has an error that the RFCs do not list for the failed operation.
  /// Every reply of a `TestServer` is checked.
  ///
  /// Operations defined in other documents and undecodable requests are skipped.
  static func check(_ reply: ByteBuffer, to request: ByteBuffer) {
    guard let (operation, error) = try? failure(in: reply, to: request),
      let allowed = byOperation[operation]
    else { return }
    #expect(allowed.contains(error), "\(operation) must not return NFS4ERR_\(error)")
  }

  /// Returns the operation at which a COMPOUND failed, and its error.
  private static func failure(
    in reply: ByteBuffer, to request: ByteBuffer
  ) throws(XDRError) -> (operation: String, error: String)? {
    var results = XDRDecoder(reply)
    let status = try Nfsstat4(from: &results)
    _ = try results.opaque(limit: NFS4.tagLimitBytes)
    let count = try results.uint32()
    // No errors are listed for an unknown operation.
    guard status != .NFS4_OK, status != .NFS4ERR_OP_ILLEGAL, count > 0 else { return nil }
    var arguments = XDRDecoder(request)
    _ = try CompoundArguments(from: &arguments)
    for index in 1...count {
      guard let operation = NfsOpnum4(rawValue: try arguments.uint32()) else { return nil }
      if index == count { return (name(operation), name(status)) }
      try OperationCatalogue.skipArguments(of: operation, from: &arguments)
    }
    return nil
  }

  private static func name(_ operation: NfsOpnum4) -> String {
    String("\(operation)".dropFirst("OP_".count))
  }

  static func name(_ status: Nfsstat4) -> String {
    String("\(status)".dropFirst("NFS4ERR_".count))
  }
}
