import ClusterWire
import NFSState
import NFSv4
import Support
import Synchronization
import VFS

/// Resolves a mount's filehandles and names: from directory objects where that gives the MDS's
/// result for every user, and otherwise by asking the MDS.
final class ReplicaNamespace: Sendable {
  /// The attributes that the peer requests when it asks the MDS about an object.
  private static let described = DirectoryObject.entryAttributes.union(
    Bitmap4(attributes: [
      FATTR4.FH_EXPIRE_TYPE, FATTR4.LINK_SUPPORT, FATTR4.SYMLINK_SUPPORT, FATTR4.NAMED_ATTR,
      FATTR4.UNIQUE_HANDLES, FATTR4.ACLSUPPORT, FATTR4.CANSETTIME, FATTR4.CASE_INSENSITIVE,
      FATTR4.CASE_PRESERVING, FATTR4.CHOWN_RESTRICTED, FATTR4.FILEHANDLE, FATTR4.HOMOGENEOUS,
      FATTR4.MAXFILESIZE, FATTR4.MAXLINK, FATTR4.MAXNAME, FATTR4.NO_TRUNC, FATTR4.TIME_DELTA,
      FATTR4.FS_CHARSET_CAP, FATTR4.CLONE_BLKSIZE, FATTR4.CHANGE_ATTR_TYPE, FATTR4.XATTR_SUPPORT,
      FATTR4.SUPPORTED_ATTRS,
    ]))
  /// The rights that a read-only mount can have.
  static let readRights: Access4 = [.READ, .LOOKUP, .EXECUTE, .XAREAD, .XALIST]

  private let lease: DirectoryLease
  private let forwarder: CallForwarder
  private let contents: ReplicaContents
  private let tickets = Atomic<UInt64>(0)

  init(lease: DirectoryLease, forwarder: CallForwarder, contents: ReplicaContents) {
    (self.lease, self.forwarder, self.contents) = (lease, forwarder, contents)
  }

  /// Returns the pseudo root, as a client on this host sees it.
  func root() throws(Nfsstat4) -> ReplicaNode {
    try describe(from: nil, .none, for: Caller(principal: .none, address: .unknown))
  }

  func node(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ReplicaNode {
    let ticket = nextTicket()
    let node: ReplicaNode
    do throws(Nfsstat4) {
      node =
        if let listed = try listed(handle, for: caller, ticket: ticket), isLatest(listed) {
          listed
        } else {
          try describe(from: handle, .none, for: caller)
        }
    } catch {
      guard error == .NFS4ERR_STALE, lease.openFiles.node(handle) != nil else { throw error }
      node = ReplicaNode(
        handle, FileAttributes(), origin: .stale, access: nil, for: caller, ticket: ticket)
    }
    if node.type == .NF4REG { lease.openFiles.update(node) }
    return node
  }

  func lookup(
    _ name: [UInt8], in parent: ReplicaNode, for caller: Caller
  ) throws(Nfsstat4) -> ReplicaNode {
    guard parent.type == .NF4DIR else {
      throw parent.type == .NF4LNK ? .NFS4ERR_SYMLINK : .NFS4ERR_NOTDIR
    }
    try NFS4.checkName(name)
    let ticket = nextTicket()
    if let directory = try directory(parent, for: caller) {
      guard let index = directory.byName[name] else { throw .NFS4ERR_NOENT }
      if let node = ReplicaNode(entry: index, of: directory, for: caller, ticket: ticket),
        isLatest(node)
      {
        lease.cache.withLock { $0.setParent(of: node.handle, to: directory.handle) }
        return node
      }
    }
    let node = try describe(from: parent.handle, .lookup(name), for: caller)
    guard node.exportID == parent.exportID else {
      // Hide exports that this peer does not serve. Clients must mount those from the MDS.
      guard let exports = lease.exports else { throw .NFS4ERR_DELAY }
      guard node.exportID == 0 || exports.contains(node.exportID) else { throw .NFS4ERR_NOENT }
      return node
    }
    if node.type != .NF4DIR, parent.mayHaveObject {
      lease.cache.withLock { $0.setParent(of: node.handle, to: parent.handle) }
    }
    return node
  }

  func parent(of directory: ReplicaNode, for caller: Caller) throws(Nfsstat4) -> ReplicaNode {
    try describe(from: directory.handle, .parent, for: caller)
  }

  /// Returns the current object of a directory, loading it if necessary; nil if calls on the
  /// directory must be forwarded.
  func directory(_ node: ReplicaNode, for caller: Caller) throws(Nfsstat4) -> Directory? {
    guard node.mayHaveObject, let directory = try directory(node.handle, for: caller),
      lease.cache.withLock({
        $0.accepts(directory.attributes.change, of: node.handle, now: MonotonicClock.now())
      })
    else { return nil }
    return directory
  }

  /// Compares the change attribute of `node` with the MDS's value, which is nil for a removed file.
  /// - Throws: NFS4ERR_DELAY if they differ. The client's retry then gets the MDS's attributes.
  func require(_ change: Changeid4?, for node: ReplicaNode) throws(Nfsstat4) {
    guard let described = node.attributes.change, change != described else { return }
    lease.cache.withLock {
      $0.record(change ?? ~described, of: node.handle, now: MonotonicClock.now())
    }
    throw .NFS4ERR_DELAY
  }

  /// Whether `node`, which comes from a directory object, has the version that clients last saw.
  private func isLatest(_ node: ReplicaNode) -> Bool {
    lease.cache.withLock {
      $0.accepts(node.attributes.change, of: node.handle, now: MonotonicClock.now())
    }
  }

  private func directory(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Directory? {
    var found = lease.directory(handle, for: caller)
    if case .missing(let name) = found {
      try requireWorkerThread()
      let loaded = try? contents.directory(name)
      lease.cache.withLock { $0.insert(loaded, named: name, now: MonotonicClock.now()) }
      found = lease.directory(handle, for: caller)
    }
    guard case .found(let directory) = found else { return nil }
    return directory
  }

  /// Returns the metadata for a filehandle from the directory object that last listed it.
  private func listed(
    _ handle: NfsFh4, for caller: Caller, ticket: UInt64
  ) throws(Nfsstat4) -> ReplicaNode? {
    guard let parent = lease.cache.withLock({ $0.parent(of: handle) }),
      let directory = try directory(parent, for: caller)
    else { return nil }
    if parent == handle { return ReplicaNode(directory, for: caller, ticket: ticket) }
    guard let index = directory.byHandle[handle] else {
      lease.cache.withLock { $0.setParent(of: handle, to: nil) }
      return nil
    }
    return ReplicaNode(entry: index, of: directory, for: caller, ticket: ticket)
  }

  /// The operation between PUTFH and GETATTR: none, LOOKUPP or LOOKUP.
  private enum Step: Sendable {
    case none, parent
    case lookup([UInt8])
  }

  /// Asks the MDS for an object's attributes and the caller's rights in one round trip.
  private func describe(
    from start: NfsFh4?, _ step: Step, for caller: Caller
  ) throws(Nfsstat4) -> ReplicaNode {
    let (ticket, epoch) = (nextTicket(), lease.cache.withLock { $0.epoch })
    let (fattr, access) = try forwarder.call(on: start, for: caller) { builder in
      switch step {
      case .none: break
      case .parent: builder.append(LOOKUPP.self, Void4())
      case .lookup(let name): builder.append(LOOKUP.self, LOOKUP4args(objname: name))
      }
      builder.append(GETATTR.self, GETATTR4args(attrRequest: Self.described))
      builder.append(ACCESS.self, ACCESS4args(access: Self.readRights))
    } read: { results throws(CompoundError) in
      switch step {
      case .none: break
      case .parent: _ = try results.next(LOOKUPP.self)
      case .lookup: _ = try results.next(LOOKUP.self)
      }
      return (try results.next(GETATTR.self).objAttributes, try results.next(ACCESS.self).access)
    }
    guard let attributes = try? FileAttributes(decoding: fattr), let handle = attributes.filehandle
    else { throw .NFS4ERR_SERVERFAULT }
    let node = ReplicaNode(
      handle, attributes, origin: .mds, access: access.rawValue, for: caller, ticket: ticket)
    lease.cache.withLock { cache in
      cache.record(attributes.change, of: node.handle, now: MonotonicClock.now())
      cache.admit(caller, to: node.handle, epoch: epoch)
      // No parent is known for an export's root, or for a directory that a client looked up before
      // this process started. Use the directory's own object for its attributes.
      if node.mayHaveObject, cache.parent(of: node.handle) == nil {
        cache.setParent(of: node.handle, to: node.handle)
      }
    }
    return node
  }

  private func nextTicket() -> UInt64 { tickets.add(1, ordering: .sequentiallyConsistent).newValue }
}
