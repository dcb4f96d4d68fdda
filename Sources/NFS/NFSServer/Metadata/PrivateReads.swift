import NFSv4
import Support

/// The private files to which the MDS has recently granted access for a client of a peer's mount.
/// Such an open leaves no other state at the MDS, and the peer needs this as proof to fetch blocks.
struct PrivateReads: Sendable {
  struct Key: Hashable, Sendable {
    var peer: Clientid4
    var file: NfsFh4
  }

  let granted = TableLock(BoundedCache<Key, Bool>(capacity: 65_536))
  var count: Int { granted.withLock { $0.count } }
}

extension MetadataOperations {
  /// Whether a client was granted access to a file through the peer with this client ID, under a
  /// layout or on a mount of that peer.
  public func hasGranted(_ file: NfsFh4, through peer: Clientid4) -> Bool {
    if withState({ $0.delegations.stateid(on: file, heldBy: peer) != nil }) { return true }
    return privateReads.granted.withLock { $0[PrivateReads.Key(peer: peer, file: file)] != nil }
  }
}
