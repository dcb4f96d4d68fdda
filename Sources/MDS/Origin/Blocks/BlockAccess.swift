import ClusterNode
import ClusterWire
import Exports
import Logging
import NFSServer
import NFSState
import NFSv4
import NIOCore
import Placement
import Support
import Swarm
import Synchronization
import Telemetry
import VFS

/// Decides which member may have which blocks, from the MDS or from a peer, and records them in
/// `DistributedFiles`. This class is thread-safe.
///
/// The export must admit the member's address. That is enough for a public file or directory. A
/// private one also needs `serve.private`, and an admission of that member to its permission class.
/// For a file, a grant to a client of that member or a `warm` job is enough too. In an export that
/// requires Kerberos, only a grant is.
package final class BlockAccess: Sendable {
  private struct Admission: Hashable {
    let holder: MemberID
    let permissionClass: UInt64
  }

  private struct State {
    /// When each admission ends. It outlasts the verdict with which a peer starts a fetch.
    var admissions = BoundedCache<Admission, Instant>(capacity: 262_144)
    var isWarming: @Sendable (MemberID, NfsFh4) -> Bool? = { _, _ in false }
    /// The `private_exports` that each member was last sent.
    var announced = BoundedCache<MemberID, [UInt32]>(capacity: 65_536)
  }

  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules
  private let directories: DirectoryExport?
  private let logger: Logger
  private let state = Mutex(State())
  private var tree: ExportTree { operations.fileSystem }
  var distributed: DistributedFiles { serveRules.distributed }

  package init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules,
    directories: DirectoryExport?, logger: Logger
  ) {
    self.operations = operations
    self.serveRules = serveRules
    self.directories = directories
    self.logger = logger
  }

  /// Sets the callback that reports whether a member has a running `warm` job for a file. It
  /// returns nil while the jobs are being loaded.
  package func onWarmQuery(_ body: @escaping @Sendable (MemberID, NfsFh4) -> Bool?) {
    state.withLock { $0.isWarming = body }
  }

  /// Handles ADMIT from the user of a relayed connection. May block.
  package func admit(_ arguments: ADMIT1args, for caller: Caller) -> ADMIT1res {
    tree.shared.servingPeer {
      let meter = tree.export(id: tree.exportID(of: arguments.object))?.filerTraffic?.meter
      let wasInReach = meter?.isOutOfReach == false
      let result = decide(arguments, for: caller)
      // If this call has just revealed an outage, an earlier verdict answers it now.
      return result.admission == .undecided && wasInReach && meter?.isOutOfReach == true
        ? decide(arguments, for: caller) : result
    }
  }

  private func decide(_ arguments: ADMIT1args, for caller: Caller) -> ADMIT1res {
    guard let peer = caller.relay,
      let object = try? tree.object(arguments.object, for: caller),
      tree.metadataExports(forPeerAt: peer.address).contains(object.exportID),
      let holder = serveRules.holder(peer.member, at: peer.address, in: object.exportID),
      let directory = try? tree.object(arguments.directory, for: caller)
    else { return ADMIT1res(.undecided) }
    let pack = packs(of: object).first {
      $0.permissionClass == arguments.permissionClass
    }
    guard
      let rights = try? tree.shared.rights(
        to: object, with: pack?.files ?? [], in: directory, for: caller)
    else {
      if pack != nil { directories?.objects.suspect(file: arguments.object) }
      return ADMIT1res(.undecided)
    }
    let id = rights.class.id
    var result = ADMIT1res(.granted, permissionClass: id, access: rights.access)
    if ![0, id].contains(arguments.permissionClass) {
      directories?.objects.suspect(file: arguments.object)
    }
    if rights.class.isPublic { return result }
    guard rights.isReadable, object.servesPrivateFiles else {
      result.admission = rights.isReadable ? .private : .denied
      return result
    }
    guard knowsPrivateExport(peer.member, object.exportID) else { return ADMIT1res(.undecided) }
    let end = operations.currentTime + ADMIT1args.lifetime * 2
    record(holder, asAdmittedTo: id, in: object.exportID, until: end)
    return result
  }

  private func record(
    _ holder: MemberID, asAdmittedTo id: UInt64, in export: UInt32, until end: Instant
  ) {
    distributed.recordAdmission(of: holder, to: id, in: export)
    state.withLock { $0.admissions[Admission(holder: holder, permissionClass: id)] = end }
  }

  /// Returns the packs of a filer's file, with the handles of their files.
  /// - Parameter change: the version that they must have; nil for any.
  private func packs(of file: ExportedObject, in change: Changeid4? = nil)
    -> [(permissionClass: UInt64, files: [NfsFh4])]
  {
    guard file.filerTraffic != nil, let fileid = file.inode, let directories else { return [] }
    return directories.objects.snapshots(describing: fileid).flatMap(\.packs).compactMap { pack in
      guard let members = pack.members,
        members.contains(where: { $0.handle == file.handle && $0.change == change ?? $0.change })
      else { return nil }
      return (pack.permissionClass.id, members.map(\.handle))
    }
  }

  private func isAdmitted(_ holder: MemberID?, to id: UInt64) -> Bool {
    guard let holder else { return false }
    let end = state.withLock { $0.admissions[Admission(holder: holder, permissionClass: id)] }
    return operations.currentTime < end ?? .zero
  }

  /// A peer that has not heard of `serve.private` yet would pass the blocks on without PERMIT.
  private func knowsPrivateExport(_ member: MemberID, _ export: UInt32) -> Bool {
    state.withLock { $0.announced[member]?.contains(export) == true }
  }

  /// Authorizes a member to fetch the blocks of a file version, a directory object or a bundle. May
  /// block.
  /// - Parameter isPatient: false to fail instead of waiting long for another thread's build.
  /// - Returns: who else may have them for the same reason.
  @discardableResult
  func admit(_ file: BlockFile, member: MemberID, caller: Caller, isPatient: Bool = true)
    throws(OriginFailure)
    -> Audience
  {
    try tree.shared.servingPeer { () throws(OriginFailure) in
      let object = file.objectID
      if let name = object.name {
        return try admit(name, as: file.version.file, member, caller, isPatient: isPatient)
      }
      do throws(Nfsstat4) {
        return try admit(object.handle, as: file.version, member, caller)
      } catch {
        directories?.objects.suspect(file: object.handle)
        throw OriginFailure(error)
      }
    }
  }

  private func admit(
    _ handle: NfsFh4, as wanted: FileVersion, _ member: MemberID, _ caller: Caller
  ) throws(Nfsstat4) -> Audience {
    let object = try tree.object(handle, for: caller)
    guard object.type == .NF4REG else { throw .NFS4ERR_ACCESS }
    let isPublic = try serveRules.publicPath(of: object) != nil
    // The current permissions apply only to the current version, so other versions are refused.
    let version = try tree.version(of: object)
    guard version.hasName, version.isSettled, version.change == wanted.change else {
      throw .NFS4ERR_STALE
    }
    guard serveRules.mayBeServed(object, byPeerAt: caller.address) else { throw .NFS4ERR_ACCESS }
    if isPublic {
      if !distributed.isPublic(wanted.file) { try serveRules.recordDistributed(wanted, of: object) }
      return .everyone
    }
    guard let holder = serveRules.holder(member, at: caller.address, in: object.exportID) else {
      throw .NFS4ERR_ACCESS
    }
    let listed = distributed.permissionClass(of: wanted)
    let classes = object.requiresKerberos ? [] : try serveRules.classes(of: object)
    // At a filer, the class of a pack stands for those of its files.
    if let own = classes.first?.id, !isAdmitted(holder, to: own),
      let pack = packs(of: object, in: version.change)
        .first(where: { isAdmitted(holder, to: $0.permissionClass) })
    {
      let end = state.withLock {
        $0.admissions[Admission(holder: holder, permissionClass: pack.permissionClass)]
      }
      record(holder, asAdmittedTo: own, in: object.exportID, until: end ?? .zero)
    }
    let admitted = classes.map(\.id).filter { isAdmitted(holder, to: $0) }
    // A file with hard links can be in several classes. It stays listed under the first.
    if let id = admitted.first(where: { $0 == listed ?? $0 }) {
      if listed == nil {
        try serveRules.recordDistributed(wanted, of: object, to: .admitted(to: id))
      }
      return .admitted(to: id)
    }
    if distributed.isHolder(holder, of: wanted) { return .member(member) }
    let isGranted = server(member).map { peer in
      operations.withState { $0.delegations.entitled(to: handle, heldBy: peer.clientid) == holder }
    }
    if isGranted != true, admitted.isEmpty {
      guard !object.requiresKerberos else { throw .NFS4ERR_ACCESS }
      let isWarming = state.withLock { $0.isWarming }
      guard let hasJob = isWarming(member, handle) else { throw .NFS4ERR_DELAY }
      guard hasJob else { throw .NFS4ERR_ACCESS }
    }
    guard knowsPrivateExport(member, wanted.file.export) else { throw .NFS4ERR_DELAY }
    try serveRules.recordDistributed(wanted, of: object, to: .member(holder))
    return .member(member)
  }

  private func admit(
    _ name: ObjectName, as file: FileID, _ member: MemberID, _ caller: Caller, isPatient: Bool
  ) throws(OriginFailure) -> Audience {
    guard let directories, tree.metadataExports(forPeerAt: caller.address).contains(file.export)
    else { throw .refused }
    try directories.builder.preload(name)
    let (directory, current): (ExportedObject, PermissionClass?)
    do throws(Nfsstat4) {
      directory = try tree.object(name.directory, for: caller)
      current = try serveRules.classes(of: directory).first
    } catch {
      directories.objects.suspect(name.directory, part: name.part)
      throw OriginFailure(error)
    }
    let pack = name.kind == .bundle ? try directories.packs.pack(of: name) : nil
    guard let needed = pack?.0.permissionClass ?? current,
      needed.isPublic
        || directory.servesPrivateFiles
          && isAdmitted(
            serveRules.holder(member, at: caller.address, in: file.export), to: needed.id)
    else { throw .refused }
    let stated =
      if let pack { pack.1.permissionClass } else {
        try directories.permissionClass(of: name, isPatient: isPatient)
      }
    // The permissions of a directory above it have changed since the object was built.
    guard stated == current else {
      directories.objects.suspect(name.directory, part: 0)
      throw .gone
    }
    // All versions of a directory's part, and all bundles of a pack, share one entry.
    let version = FileVersion(file: file, change: 0)
    let audience: Audience = needed.isPublic ? .everyone : .admitted(to: needed.id)
    let isListed =
      needed.isPublic
      ? distributed.isPublic(file) : distributed.permissionClass(of: version) == needed.id
    guard !isListed else { return audience }
    do throws(Nfsstat4) {
      try serveRules.recordDistributed(
        version, of: directory, to: audience,
        pack: pack.map { DirectoryPacks.locator(of: $0.0, part: name.part, in: $0.1) } ?? [])
    } catch {
      throw OriginFailure(error) == .busy ? OriginFailure.busy : OriginFailure.gone
    }
    return audience
  }

  private func server(_ member: MemberID) -> RegisteredDataServer? {
    operations.withState { state in state.devices.servers.values.first { $0.member == member } }
  }

  /// Returns the reply to PERMIT. May block if the arguments name a file.
  func permit(_ arguments: PERMIT1args, uploader: MemberID, at host: HostAddress) -> PERMIT1reply {
    let address = server(arguments.member)?.origin ?? arguments.address
    guard tree.exportIDs(forPeerAt: host).contains(arguments.export),
      tree.exportIDs(forPeerAt: address).contains(arguments.export)
    else { return PERMIT1reply(.PERMIT1_REFUSED) }
    // A peer that accepts a request may have to fetch the blocks itself.
    func permit(_ id: UInt64) -> PERMIT1res {
      guard let holder = serveRules.holder(uploader, at: host, in: arguments.export) else {
        return .PERMIT1_UNDECIDED
      }
      return distributed.wasAdmitted(holder, to: id) ? .PERMIT1_MEMBER : .PERMIT1_UNDECIDED
    }
    guard let wire = arguments.file else {
      let id = arguments.permissionClass
      guard id != 0 else { return PERMIT1reply(.PERMIT1_MEMBER) }
      let requester = serveRules.holder(arguments.member, at: address, in: arguments.export)
      guard isAdmitted(requester, to: id) else { return PERMIT1reply(.PERMIT1_REFUSED) }
      return PERMIT1reply(permit(id), permissionClass: id)
    }
    guard let file = BlockFile(wire) else { return PERMIT1reply(.PERMIT1_REFUSED) }
    var reply = PERMIT1reply(.PERMIT1_UNDECIDED)
    do throws(OriginFailure) {
      let requester = Caller.server(for: address)
      switch try admit(file, member: arguments.member, caller: requester, isPatient: false) {
      case .everyone: return PERMIT1reply(.PERMIT1_PUBLIC)
      case .admitted(let id): reply = PERMIT1reply(permit(id), permissionClass: id)
      case .member: reply.permissionClass = distributed.permissionClass(of: file.version) ?? 0
      }
    } catch {
      return PERMIT1reply(error == .refused ? .PERMIT1_REFUSED : .PERMIT1_UNDECIDED)
    }
    let local = Caller.server(for: host)
    if reply.result.isGranted || permit(reply.permissionClass).isGranted
      || (try? admit(file, member: uploader, caller: local, isPatient: false)) != nil
    {
      reply.result = .PERMIT1_MEMBER
    }
    return reply
  }

  /// Adds the exports, the withdrawn files and the rules for uploads to a reply to KEEP. Never
  /// blocks.
  func complete(
    _ reply: inout KEEP1res, to arguments: KEEP1args, from member: MemberID, at host: HostAddress
  ) {
    let distributed = self.distributed
    reply.exports = tree.exportIDs(keptByPeerAt: host)
    reply.withdrawals = distributed.position
    let keeper = serveRules.holder(member, at: host, in: arguments.export)
    reply.forbidden = arguments.files.filter { !distributed.mayKeep($0, keeper) }
    for id in reply.exports {
      let definition = tree.export(id: id)?.definition
      // A stopped peer can hold private files long after `serve.private` was switched off.
      // With Kerberos, the files that were public are private too.
      if definition?.servesPrivateFiles != false || definition?.requiresKerberos == true
        || distributed.mayIncludePrivateFiles(of: id)
      {
        reply.privateExports.append(id)
        // The name service can change the peer's entry, and the peer must then check its files.
        if reply.rules != 0, let holder = serveRules.holder(member, at: host, in: id) {
          reply.rules = max(1, reply.rules &+ holder.rawValue)
        }
      }
      guard let definition, definition.isPeerAllowed != nil else { continue }
      reply.network = host.unmapped
      reply.prefixBits = max(reply.prefixBits, UInt32(definition.peerPrefixBits(host.unmapped)))
    }
    let announced = reply.privateExports
    state.withLock { $0.announced[member] = announced.isEmpty ? nil : announced }
  }

  /// Adds a FETCH to the load by which the MDS decides on direct reads.
  func recordFetch(_ request: FetchRequest, hasData: Bool, from host: HostAddress) {
    let file = LoneReaders.File(
      request.file.id, change: request.file.version.change, size: request.file.size)
    // The size of a directory object is not known to the peer that asks for it.
    let byteCount =
      hasData && !request.file.isDirectoryObject
      ? request.indices.reduce(0) { $0 + request.file.uncompressedBytes(of: $1) } : 0
    let now = operations.currentTime
    operations.loneReaders.withLock { $0.recordFetch(byteCount, of: file, host: host, now: now) }
  }

  /// Writes the audit record of a refused FETCH.
  /// - Parameter mayBlock: whether the file's path may be looked up.
  func auditRefusal(of file: BlockFile, to caller: MemberIdentity, mayBlock: Bool) {
    let id = file.version.file.export
    let path: String? = mayBlock ? tree.paths.path(of: file.objectID.handle) : nil
    let export: String = tree.export(id: id)?.definition.pseudo ?? "export \(id)"
    logger.audit(.fetchRefused, caller: caller.name, object: path ?? export)
  }

  package func expire(now: Instant) {
    state.withLock { state in
      state.announced.expire(unusedFor: .seconds(300), now: now)
      state.admissions.expire(unusedFor: ADMIT1args.lifetime * 3, now: now)
    }
  }

  var tableSizes: [TableSize] {
    let (notices, admissions) = state.withLock { ($0.announced.count, $0.admissions.count) }
    return [TableSize("private_export_notices", notices), TableSize("admissions", admissions)]
  }
}
