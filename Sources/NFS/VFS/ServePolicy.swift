import Support

/// The rules that decide which files peers may cache.
public protocol ServePolicy<Object>: Sendable {
  /// The object type of the file system to which the rules apply.
  associatedtype Object: FileObject

  /// Whether the object's export allows peers to cache and serve it.
  func mayBeServedByPeers(_ object: Object) -> Bool

  /// Whether peers may serve a file only because its export has `serve.private`.
  func isServedPrivately(_ object: Object) -> Bool

  /// Returns a predicate for the peer addresses that may cache and serve files of the object's
  /// export; nil if all may.
  func peersAllowed(for object: Object) -> (@Sendable (_ address: HostAddress) -> Bool)?

  /// Returns a predicate for the peer addresses that a client's reads may entitle to a private
  /// file; nil if `peersAllowed` is enough.
  func peersTrusted(with object: Object, readBy client: HostAddress) -> ((HostAddress) -> Bool)?

  /// Returns the ID under which a member holds private files of an export; nil if its entry in
  /// `clients` is not known. The ID depends on which users its host may act as, so the member loses
  /// all that it has obtained when the export starts to require Kerberos or to squash them.
  func holder(_ member: MemberID, at host: HostAddress, in export: UInt32) -> MemberID?
}

extension ServePolicy {
  public func holder(_ member: MemberID, at host: HostAddress, in export: UInt32) -> MemberID? {
    member
  }

  public func peersTrusted(with object: Object, readBy client: HostAddress)
    -> ((HostAddress) -> Bool)?
  { nil }

  /// Whether the export allows the peer at an address to cache and serve an object.
  public func mayBeServed(_ object: Object, byPeerAt address: HostAddress) -> Bool {
    mayBeServedByPeers(object) && peersAllowed(for: object)?(address) != false
  }
}
