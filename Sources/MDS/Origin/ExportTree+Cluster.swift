import ClusterNode
import ClusterWire
import Crypto
import Exports
import Support

/// Values that the MDS derives from the exported tree to describe itself to clients and peers.
extension ExportTree {
  /// The server's owner and scope in EXCHANGE_ID. It is stable across restarts, so that clients
  /// recognise the server, keep their filehandles and reclaim their state (RFC 8881 §2.10.4,
  /// §2.10.5). It is derived from the filehandle key, because losing that key invalidates all of
  /// these.
  package var serverName: [UInt8] {
    let derived = HKDF<SHA256>.deriveKey(
      inputKeyMaterial: key, info: Array("p2pnfs server name, 1".utf8), outputByteCount: 16)
    return derived.withUnsafeBytes { Array($0) }
  }

  /// The signer for blocks of exported files. Its key is stable across restarts.
  package var blockSigner: BlockSigner { BlockSigner(secret: key) }

  /// This server's member ID in the cluster's gossip, which is stable across restarts.
  package var memberID: MemberID {
    let derived = HKDF<SHA256>.deriveKey(
      inputKeyMaterial: key, info: Array("p2pnfs member number, 1".utf8), outputByteCount: 8)
    return MemberID(derived.withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) })
  }

  /// Whether none, some or all of the exports' entries are secure.
  package var secureExports: SecureExports1 {
    let entries = definitions.flatMap(\.clients)
    let count = entries.count { $0.isSecure }
    return count == 0 ? .SECURE1_NONE : count == entries.count ? .SECURE1_ALL : .SECURE1_SOME
  }
}
