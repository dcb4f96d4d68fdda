import NFSSessions
import NFSState
import NFSv4
import Placement
import Support
import VFS

/// A mount of an export with `serve.metadata` that the MDS serves instead of a peer.
public struct UnreferredMount: Hashable, Sendable {
  /// Why the mount is not at a peer.
  public enum Reason: String, Sendable {
    case noPeer = "its node has no peer"
    case peerAbsent = "the peer on its node was not running, or had not reached the MDS"
    case peerNotAllowed = "the export's 'clients' or 'serve.peers' excludes the peer on its node"
    case peerHasFewerRights = "the peer on its node has an entry in 'clients' with fewer rights"
    case peerNotAccepting = "the peer on its node did not accept mounts"
    case peerNotReached = "it was referred, but could not mount the peer"
  }

  public let client: HostAddress
  /// The components of the export's path.
  public let path: [String]
  public let reason: Reason
}

/// Decides where a client mounts an export with `serve.metadata`. Thread-safe; never blocks.
///
/// A client follows a referral only when it mounts. So the decision waits briefly for a peer that
/// is starting, and a mount that stays at the MDS is reported.
public final class MountReferrer<FileSystem: VirtualFileSystem>: StateAccess {
  private struct Key: Hashable {
    let clientid: Clientid4
    let export: UInt32
  }

  private enum Mount {
    case waiting(until: Instant, hasSeenPeer: Bool)
    case referred(at: Instant, path: [String])
    case unreferred(UnreferredMount)
  }

  /// How long a mount waits for a known peer that is not connected, and again once it connects. It
  /// covers a restart. On a node whose peer is gone, each mount takes this long.
  static var absentLimit: Duration { .seconds(10) }
  /// How long a mount waits for a running peer, which opens its port right after its first call.
  static var runningLimit: Duration { .seconds(2) }
  /// How long a mount waits in the grace period, when all peers connect at once and their nodes may
  /// be booting. systemd gives up on a mount after 90 seconds.
  static var graceLimit: Duration { .seconds(25) }

  public let serverState: ServerState<FileSystem>
  /// The loopback address at which clients mount the peer on their own host. It differs between
  /// clusters, so that their peers can share a node, and lasts as long as the filehandles do.
  public let mountAddress: HostAddress
  private let sessions: SessionService
  private let selector: DataServerSelector<FileSystem>
  private let directories: DirectoryLeases<FileSystem>
  private let recovery: Recovery
  private let cluster: any ClusterQueries
  private let mounts = TableLock(BoundedCache<Key, Mount>(capacity: 16_384))

  init(
    serverState: ServerState<FileSystem>, sessions: SessionService,
    selector: DataServerSelector<FileSystem>, directories: DirectoryLeases<FileSystem>,
    recovery: Recovery, cluster: any ClusterQueries
  ) {
    self.serverState = serverState
    self.sessions = sessions
    self.selector = selector
    self.directories = directories
    self.recovery = recovery
    self.cluster = cluster
    let name = [0, 0] + sessions.identity.owner.majorId
    mountAddress = HostAddress(PROXY_SYNC.mountNetwork + name.suffix(2))
  }

  var count: Int { mounts.withLock { $0.count } }

  /// Returns the addresses to which a client is referred for an object's export, best first.
  /// - Parameter owner: the client's `co_ownerid`; nil for any client at this address.
  public func targets(
    for object: FileSystem.Object, client: HostAddress, owner: [UInt8]? = nil
  ) -> [HostAddress] {
    // A client behind the node's address, such as a virtual machine, has another loopback
    // interface, where any of its users could listen. Linux ends its owner with its host name, and
    // `ClientOwner4.qualified(by:)` may have appended a remark in parentheses.
    let host = owner?.prefix { $0 != UInt8(ascii: "(") }.split { " /".utf8.contains($0) }.last
    let isLocal =
      hosts(at: client).contains { !$0.isEmpty && (owner == nil || $0[...] == host) }
      && serverState.fileSystem.metadataExports(forPeerAt: client).contains(object.exportID)
    let registered = selector.referralTargets(for: object, client: client).first {
      directories.acceptsMounts($0.clientid)
    }
    return [isLocal ? mountAddress : nil, registered?.address].compactMap { $0 }
  }

  /// Returns the location of the export whose root a client has looked up in `directory`; nil
  /// unless that leads to a referral when a peer is available.
  /// - Throws: NFS4ERR_DELAY while the peer of the client's node may still arrive.
  func referral(
    to root: FileSystem.Object, from directory: FileSystem.Object,
    _ context: Context
  ) throws(Nfsstat4) -> Referral? {
    let address = context.caller.address
    let now = now()
    let key = Key(clientid: context.clientid, export: root.exportID)
    let previous = mounts.withLock { $0[key] }
    let tree = serverState.fileSystem
    guard let paths = tree.referralPaths(of: root, foundIn: directory, for: context.caller) else {
      // A client that comes to "/.direct" right after a referral is trying the last location.
      if case .referred(let time, let path) = previous, now - time < Self.absentLimit {
        set(key, .unreferred(UnreferredMount(client: address, path: path, reason: .peerNotReached)))
      }
      return nil
    }
    guard let client = sessions.withTable({ $0.client(key.clientid) }), client.followsReferrals
    else { return Referral(paths, peers: []) }
    var peers = targets(for: root, client: address, owner: client.owner.ownerid)
    if let mounted = mountedPeer(of: client, for: root), !peers.contains(mounted) {
      peers.append(mounted)
    }
    if !peers.isEmpty {
      set(key, .referred(at: now, path: paths.path))
      return Referral(paths, peers: peers)
    }
    let reason = reason(for: address, export: root.exportID)
    var hasSeenPeer = reason == .peerNotAccepting
    let until: Instant
    switch previous {
    case .unreferred: return Referral(paths, peers: [])
    case .waiting(let end, let hadSeenPeer):
      until = hasSeenPeer && !hadSeenPeer ? max(end, now + Self.absentLimit) : end
      hasSeenPeer = hasSeenPeer || hadSeenPeer
    case .referred, nil:
      let limit = hasSeenPeer ? Self.runningLimit : Self.absentLimit
      until = now + (recovery.isGraceOver ? limit : Self.graceLimit)
    }
    if now < until, reason == .peerAbsent || reason == .peerNotAccepting {
      set(key, .waiting(until: until, hasSeenPeer: hasSeenPeer))
      throw .NFS4ERR_DELAY
    }
    set(key, .unreferred(UnreferredMount(client: address, path: paths.path, reason: reason)))
    return Referral(paths, peers: [])
  }

  /// Forgets the mounts of clients that are gone, and waits that a client has abandoned.
  func expire(now: Instant) {
    for (key, mount) in mounts.withLock({ Array($0) }) {
      let isOver =
        switch mount {
        case .waiting(let time, _), .referred(let time, _): now - time > Self.graceLimit
        case .unreferred: !sessions.withTable { $0.hasLease(key.clientid) }
        }
      if isOver { set(key, nil) }
    }
  }

  /// Returns the address at which a client has a mount of its peer already.
  ///
  /// `mount -a` repeats every referred mount, and Linux refuses the duplicate only if it leads to
  /// the same server. So this address is a location even if the peer is drained or stopped. If the
  /// client has unmounted by force, the closed port sends it on to the MDS.
  private func mountedPeer(of client: ClientRecord, for root: FileSystem.Object) -> HostAddress? {
    guard let relayed = sessions.withTable({ $0.relayedClient(owner: client.owner) }),
      let relay = relayed.relay, !relay.mounted.isEmpty, !relayed.isCourtesy,
      serverState.fileSystem.metadataExports(forPeerAt: relay.address).contains(root.exportID),
      serverState.fileSystem.keepsRights(
        of: client.address, through: relay.address, in: root.exportID),
      // Every peer that has served a layout to the client knows its owner, and could imitate it.
      relayed.address == client.address
        || selector.isOnNode(client.address, of: relay.member, at: relay.address)
    else { return nil }
    return relay.mounted
  }

  /// Returns the host names of the connected peers at an address. A peer's entry in the log
  /// outlasts a crash of its node, and says nothing about its successor.
  private func hosts(at address: HostAddress) -> [[UInt8]] {
    let now = now()
    let hosts = directories.withLog { $0.hosts(at: address, now: now) }
    return sessions.withTable { table in hosts.filter { table.hasBackchannel($0.key) }.map(\.value)
    }
  }

  private func reason(for address: HostAddress, export: UInt32) -> UnreferredMount.Reason {
    let peers = cluster.peerAddresses
    let node = selector.location(of: address).locality
    var local = peers.filter { $0 == address }
    if local.isEmpty, node.node != nil {
      local = peers.filter {
        Distance(from: node, to: selector.location(of: $0).locality) == .sameNode
      }
    }
    if local.isEmpty { return .noPeer }
    local.removeAll { !serverState.fileSystem.metadataExports(forPeerAt: $0).contains(export) }
    if local.isEmpty { return .peerNotAllowed }
    local.removeAll { !serverState.fileSystem.keepsRights(of: address, through: $0, in: export) }
    if local.isEmpty { return .peerHasFewerRights }
    return local.allSatisfy { hosts(at: $0).isEmpty } ? .peerAbsent : .peerNotAccepting
  }

  private func set(_ key: Key, _ mount: Mount?) {
    let removed = mounts.withLock { mounts in
      [mounts.removeValue(forKey: key), mount.flatMap { mounts.insert($0, forKey: key)?.value }]
    }
    for case .unreferred(let old)? in removed { serverState.events?.unreferredMountEnded(old) }
    if case .unreferred(let new) = mount { serverState.events?.unreferredMountBegan(new) }
  }
}
