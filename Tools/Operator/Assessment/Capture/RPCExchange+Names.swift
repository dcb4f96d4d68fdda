import NIOCore
import XDR

/// The names in calls of NFSv3 (RFC 1813). tshark 4.0 takes them for ASCII, and replaces every
/// other byte.
extension RPCExchange {
  /// The name in a call whose arguments begin with a directory and a name.
  var name3: String? {
    var decoder = XDRDecoder(call.head)
    do {
      _ = try decoder.fixedOpaque(24)
      // The credential and the verifier.
      for _ in 0..<2 { try Self.skipAuthentication(&decoder) }
      if hasIntegrity { _ = try decoder.fixedOpaque(8) }
      _ = try decoder.opaque(limit: 64)
      return try Self.name(&decoder)
    } catch {
      return nil
    }
  }

  /// The inode numbers and names in the reply to READDIRPLUS, as far as it was captured.
  var entryNames3: [(UInt64, String)] {
    var decoder = XDRDecoder(reply.head)
    var names: [(UInt64, String)] = []
    func skipAttributes() throws { if try decoder.bool() { _ = try decoder.fixedOpaque(84) } }
    do {
      _ = try decoder.fixedOpaque(12)
      try Self.skipAuthentication(&decoder)
      // The statuses of RPC and NFS, with the length and sequence number of krb5i between them.
      _ = try decoder.fixedOpaque(hasIntegrity ? 16 : 8)
      try skipAttributes()
      _ = try decoder.uint64()
      while call.word(5) == 17, try decoder.bool() {
        names.append((try decoder.uint64(), try Self.name(&decoder)))
        _ = try decoder.uint64()
        try skipAttributes()
        if try decoder.bool() { _ = try decoder.opaque(limit: 64) }
      }
    } catch {}
    return names
  }

  /// Whether the call uses RPCSEC_GSS with `rpc_gss_svc_integrity` (RFC 2203 §5).
  private var hasIntegrity: Bool { call.word(6) == 6 && call.word(11) == 2 }

  private static func skipAuthentication(_ decoder: inout XDRDecoder) throws {
    _ = try decoder.uint32()
    _ = try decoder.opaque(limit: 400)
  }

  private static func name(_ decoder: inout XDRDecoder) throws -> String {
    // Not every server clears the padding.
    let length = try decoder.count(limit: 1024)
    let padded = try decoder.fixedOpaque((length + 3) & ~3)
    return DissectedMessage.text(padded.readableBytesView.prefix(length))
  }
}
