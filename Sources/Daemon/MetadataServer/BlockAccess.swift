import ClusterNode
import ClusterWire
import Logging
import NFSServer
import NFSState
import NFSv4
import NIOCore
import PosixVFS
import Support
import Swarm
import Synchronization
import Telemetry
import VFS

/// Decides which member may have which blocks, from the MDS or from a peer, and records them in
/// `DistributedFiles`. This class is thread-safe.
///
/// The export must admit the member's address. That is enough for a public file or directory. A
/// private file also needs `serve.private`, and a grant to a client of that member or a `warm` job.
final class BlockAccess: Sendable {
  private struct State {
    var isWarming: @Sendable (MemberID, NfsFh4) -> Bool? = { _, _ in false }
    /// The `private_exports` that each member was last sent.
    var announced = BoundedCache<MemberID, [UInt32]>(capacity: 65_536)
  }

  private let operations: MetadataOperations<PosixTree>
  private let directories: DirectoryExport?
  private let logger: Logger
  private let state = Mutex(State())
  private var tree: PosixTree { operations.fileSystem }
  var distributed: DistributedFiles { tree.serveRules.distributed }

  init(operations: MetadataOperations<PosixTree>, directories: DirectoryExport?, logger: Logger) {
    self.operations = operations
    self.directories = directories
    self.logger = logger
  }

  /// Sets the callback that reports whether a member has a running `warm` job for a file. It
  /// returns nil while the jobs are being loaded.
  func onWarmQuery(_ body: @escaping @Sendable (MemberID, NfsFh4) -> Bool?) {
    state.withLock { $0.isWarming = body }
  }

  /// Authorizes a member to fetch the blocks of a file version, a directory object or a bundle. May
  /// block.
  /// - Returns: whether they are public.
  @discardableResult
  func admit(_ file: ExchangedFile, member: MemberID, caller: Caller) throws(OriginFailure) -> Bool
  {
    let handle = NfsFh4(ByteBuffer(bytes: file.handle))
    if let name = ObjectName(handle: handle.bytes, change: file.version.change) {
      try admit(name, as: file.version, caller)
      return true
    }
    do throws(Nfsstat4) {
      return try admit(handle, as: file.version, member, caller)
    } catch {
      directories?.suspect(handle)
      throw OriginFailure(error)
    }
  }

  private func admit(
    _ handle: NfsFh4, as wanted: FileVersion, _ member: MemberID, _ caller: Caller
  ) throws(Nfsstat4) -> Bool {
    let object = try tree.object(handle, for: caller)
    guard object.type == .NF4REG else { throw .NFS4ERR_ACCESS }
    let isPublic = try tree.serveRules.publicPath(of: object) != nil
    // The current permissions apply only to the current version, so other versions are refused.
    let version = try tree.version(of: object)
    guard version.hasName, version.isSettled, version.change == wanted.change else {
      throw .NFS4ERR_STALE
    }
    guard tree.mayBeServed(object, byPeerAt: caller.address) else { throw .NFS4ERR_ACCESS }
    if isPublic {
      if !distributed.isPublic(wanted.file) {
        try tree.serveRules.recordDistributed(wanted, of: [object])
      }
    } else if !distributed.isHolder(member, of: wanted) {
      let isGranted = server(member).map { peer in
        operations.withState { $0.delegations.stateid(on: handle, heldBy: peer.clientid) != nil }
      }
      let (isWarming, announced) = state.withLock { ($0.isWarming, $0.announced[member]) }
      if isGranted != true {
        guard let hasJob = isWarming(member, handle) else { throw .NFS4ERR_DELAY }
        guard hasJob else { throw .NFS4ERR_ACCESS }
      }
      // A peer that has not heard of `serve.private` yet would pass the blocks on without PERMIT.
      guard announced?.contains(wanted.file.export) == true else { throw .NFS4ERR_DELAY }
      try tree.serveRules.recordDistributed(wanted, of: [object], to: member)
    }
    return isPublic
  }

  private func admit(
    _ name: ObjectName, as wanted: FileVersion, _ caller: Caller
  ) throws(OriginFailure) {
    guard let directories,
      tree.metadataExports(forPeerAt: caller.address).contains(wanted.file.export)
    else { throw .refused }
    var sources = [name.directory]
    switch name.kind {
    case .directory: _ = try directories.object(name, for: caller)
    case .bundle: sources = try directories.members(of: name).map(\.handle)
    }
    do throws(Nfsstat4) {
      let directory = try tree.object(name.directory, for: caller)
      guard tree.serveRules.isPublic(directory) else { throw .NFS4ERR_ACCESS }
      guard !distributed.isPublic(wanted.file) else { return }
      var objects: [PosixObject] = []
      for handle in sources { objects.append(try tree.object(handle, for: caller)) }
      try tree.serveRules.recordDistributed(wanted, of: objects)
    } catch {
      // The directory's object is outdated.
      sources.forEach(directories.suspect)
      throw OriginFailure(error) == .busy ? OriginFailure.busy : OriginFailure.gone
    }
  }

  private func server(_ member: MemberID) -> RegisteredDataServer? {
    operations.withState { state in state.devices.servers.values.first { $0.member == member } }
  }

  /// Returns the reply to PERMIT. May block if the arguments name a file.
  func permit(_ arguments: PERMIT1args, uploader: MemberID, at host: HostAddress) -> PERMIT1res {
    let address = server(arguments.member)?.origin ?? arguments.address
    guard tree.registry.exportIDs(forPeerAt: host).contains(arguments.export),
      tree.registry.exportIDs(forPeerAt: address).contains(arguments.export)
    else { return .PERMIT1_REFUSED }
    guard let wire = arguments.file else { return .PERMIT1_MEMBER }
    guard let file = ExchangedFile(wire) else { return .PERMIT1_REFUSED }
    do throws(OriginFailure) {
      let requester = Caller(principal: .none, address: address)
      if try admit(file, member: arguments.member, caller: requester) { return .PERMIT1_PUBLIC }
    } catch {
      return error == .refused ? .PERMIT1_REFUSED : .PERMIT1_UNDECIDED
    }
    // A peer that accepts a request may have to fetch the blocks itself.
    let local = try? admit(file, member: uploader, caller: Caller(principal: .none, address: host))
    return local == nil ? .PERMIT1_UNDECIDED : .PERMIT1_MEMBER
  }

  /// Adds the withdrawn files and the rules for uploads to a reply to KEEP. Never blocks.
  func complete(
    _ reply: inout KEEP1res, to arguments: KEEP1args, from member: MemberID, at host: HostAddress
  ) {
    let distributed = self.distributed
    reply.withdrawals = distributed.position
    reply.forbidden = arguments.files.filter { !distributed.mayKeep($0, member) }
    for id in reply.exports {
      let definition = tree.registry.export(id: id)?.definition
      // A stopped peer can hold private files long after `serve.private` was switched off.
      if definition?.servesPrivateFiles != false || distributed.mayIncludePrivateFiles(of: id) {
        reply.privateExports.append(id)
      }
      guard let definition, definition.isPeerAllowed != nil else { continue }
      reply.network = host.unmapped
      reply.prefixBits = max(reply.prefixBits, UInt32(definition.peerPrefixBits(host.unmapped)))
    }
    let announced = reply.privateExports
    state.withLock { $0.announced[member] = announced.isEmpty ? nil : announced }
  }

  /// Writes the audit record of a refused FETCH.
  /// - Parameter mayBlock: whether the file's path may be looked up.
  func auditRefusal(of file: ExchangedFile, to caller: MemberIdentity, mayBlock: Bool) {
    let (bytes, id) = (ByteBuffer(bytes: file.handle), file.version.file.export)
    let handle = ObjectName(handle: bytes, change: 0)?.directory ?? NfsFh4(bytes)
    let path: String? = mayBlock ? tree.paths.path(of: handle) : nil
    let export: String = tree.registry.export(id: id)?.definition.pseudo ?? "export \(id)"
    logger.audit(.fetchRefused, caller: caller.name, object: path ?? export)
  }

  func expire(now: Instant) {
    state.withLock { $0.announced.expire(unusedFor: .seconds(300), now: now) }
  }

  var tableSizes: [TableSize] {
    [TableSize("private_export_notices", state.withLock { $0.announced.count })]
  }
}
