import AdminAPI
import AdminServer
import Exports
import NFSServer
import NFSState
import NFSv4
import Origin
import Placement
import Settings
import Support
import VFS

/// Explains for `p2pnfs why` which server handles an export with `serve.metadata`. May block.
struct MountExplainer {
  let service: any ServerParts
  /// Whether the client would mount the export with Kerberos.
  let usesKerberos: Bool

  static let notExported = "the export's 'clients' list does not include this address"

  /// Explains which server handles calls on a directory.
  func choice(
    ofDirectory directory: ExportedObject, at path: String, client: IPAddress, place: String
  ) -> ChoiceDocument {
    var document = ChoiceDocument(
      path: path, client: "\(client)", place: place, choice: "none",
      reason: Self.notExported)
    guard directory.isExported(to: client.host) else { return document }
    let (isServed, reason) = distribution(of: directory)
    let peer = service.operations.referrer.targets(for: directory, client: client.host).last
      .flatMap { IPAddress(bytes: $0) }
    document.choice = (isServed ? peer.map { "\($0)" } : nil) ?? "mds"
    document.reason = reason
    document.mount = mount(of: directory, client: client)
    return document
  }

  /// Parses a uid, a gid and further gids.
  static func ids(of user: String) throws(AdminRefusal) -> [UInt32] {
    let words = user.split(separator: ",", omittingEmptySubsequences: false)
    let ids = words.compactMap { UInt32($0) }
    guard ids.count == words.count, (2...18).contains(ids.count) else {
      throw .invalid("user must be a uid, a gid and up to 16 further gids, separated by commas")
    }
    return ids
  }

  /// Says whether a user may read an object, and whether the peer on their node answers for them.
  /// - Parameters:
  ///   - directory: the object if it is a directory, or else its parent.
  ///   - refusal: why peers may not cache the object's data.
  func rights(
    of caller: Caller, to object: ExportedObject, in directory: ExportedObject, client: IPAddress,
    refusal: String?
  ) -> String {
    guard object.isExported(to: client.host) else { return "may not read it: \(Self.notExported)" }
    let tree = service.operations.fileSystem
    let mayList = Access4([.READ, .LOOKUP])
    let isListable: Bool
    do throws(Nfsstat4) {
      let rights = try tree.shared.rights(to: object, in: directory, for: caller)
      guard rights.isReadable else {
        let isAllowed =
          object.type == .NF4DIR
          ? rights.access.isSuperset(of: mayList)
          : !rights.access.isDisjoint(with: [.READ, .EXECUTE])
        return "may not read it: "
          + (isAllowed ? "they may not search a directory above it" : "its mode or ACL forbids it")
          + caveat(for: caller)
      }
      guard rights.access.contains(.READ) else { return "may execute it, but not read it" }
      isListable = try tree.shared.rights(to: directory, in: directory, for: caller).isReadable
    } catch {
      return "cannot be checked now: \(error)"
    }
    let (isServed, reason) = distribution(of: directory)
    guard isServed else { return "may read it; " + reason }
    if service.operations.referrer.targets(for: object, client: client.host).isEmpty {
      return "may read it; the MDS answers: " + obstacle(toReferring: client, for: object)
    }
    guard isListable else {
      return "may read it; the node's peer relays: they may not list its directory"
    }
    return "may read it; the node's peer "
      + (refusal.map { "relays opens and reads: " + $0 } ?? "answers for them")
  }

  /// Returns why the MDS may see a user differently from the node.
  private func caveat(for caller: Caller) -> String {
    if usesKerberos { return " (with Kerberos, the MDS takes groups from its own name service)" }
    guard case .sys(let uid, _, let gids) = caller.principal else { return "" }
    if uid == 0 { return " (root is an anonymous user unless the export sets 'squash: none')" }
    return gids.count < 16 ? "" : " (NFS sends only 16 groups; see the export's 'manage_gids')"
  }

  /// Returns whether peers can serve a directory without the MDS, and the reason.
  private func distribution(of directory: ExportedObject) -> (isServed: Bool, reason: String) {
    if usesKerberos { return (false, "with Kerberos, the MDS answers all lookups and listings") }
    guard directory.isMetadataServedByPeers else {
      return (false, "the MDS serves all directories of an export without 'serve.metadata'")
    }
    guard
      directory.servesPrivateFiles || service.serveRules.isPublic(directory)
    else {
      let cause = "not every user may read and search it, and the export lacks 'serve.private'"
      return (false, "peers relay calls on the directory to the MDS: it is private: \(cause)")
    }
    guard !service.serveRules.isExcluded(directory: directory) else {
      return (false, "peers relay calls on the directory to the MDS: 'serve.exclude' covers it")
    }
    if let snapshot = service.blocks.directories?.objects.snapshot(of: directory.handle) {
      let limit = "; its names keep changing, so they relay listings and calls on new files"
      return (true, "the directory is distributed to peers" + (snapshot.listed == nil ? "" : limit))
    }
    let cause: String
    do throws(DirectoryScanner.Failure) {
      var scanner = try DirectoryScanner(
        directory.handle, operations: service.operations, serveRules: service.serveRules)
      _ = try scanner.scanHead()
      return (true, "the directory will be distributed when a peer asks for it")
    } catch {
      switch error {
      case .changing: cause = "it has changed recently, or keeps changing"
      case .status(let status): cause = "reading it fails with \(status)"
      case .unsuitable: cause = "it ignores case, contains another export or has too many entries"
      }
    }
    return (false, "peers relay calls on the directory to the MDS: \(cause)")
  }

  /// Returns a sentence that says where a new mount goes; nil unless peers serve the metadata.
  func mount(of object: ExportedObject, client: IPAddress) -> String? {
    guard object.isMetadataServedByPeers, object.isExported(to: client.host) else { return nil }
    if usesKerberos { return "a new mount would use Kerberos, so it is not referred to a peer" }
    guard let peer = service.operations.referrer.targets(for: object, client: client.host).last,
      let address = IPAddress(bytes: peer)
    else {
      return "a new mount stays at the MDS: " + obstacle(toReferring: client, for: object)
    }
    let exports = service.operations.fileSystem.exports(for: client.host)
    if exports.contains(where: { $0.pseudo == "/" }),
      !exports.contains(where: { $0.exportID == object.exportID && $0.pseudo != "/" })
    {
      return "no mount in the export at / is referred to a peer; use 'p2pnfs join --mount'"
    }
    return "a new mount is referred to \(address), which then serves names, attributes and data"
  }

  /// Returns the first condition for a referral that no peer on the client's node meets.
  private func obstacle(toReferring client: IPAddress, for object: ExportedObject) -> String {
    let operations = service.operations
    let location = operations.selector.location(of: client.host, isRestricted: true)
    let local = operations.withState { Array($0.devices.servers.values) }.filter { server in
      server.addresses.contains { Uaddr($0)?.host == client.host }
        || Distance(from: location.locality, to: server.locality) == .sameNode
    }
    guard !local.isEmpty else { return "no peer is registered on the client's node" }
    let isAllowed = object.definition?.isPeerAllowed
    let allowed = local.filter { server in server.origin.map { isAllowed?($0) ?? true } ?? true }
    guard !allowed.isEmpty else {
      return "the export's 'serve.peers' does not include the peer on the client's node"
    }
    let admitted = allowed.filter { $0.origin.map { object.isExported(to: $0) } ?? true }
    guard !admitted.isEmpty else {
      return "the export's 'clients' list does not include the peer on the client's node"
    }
    return admitted.contains(where: \.isSelectable)
      ? "the peer on the client's node does not accept mounts on port 2049"
      : "the peer on the client's node is draining or unreachable"
  }
}
