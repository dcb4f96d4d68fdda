import BlockCache
import ClusterNode
import ClusterWire
import Dispatch
import Exports
import NFSServer
import NFSv4
import NIOCore
import ONCRPC
import Support
import Swarm
import Synchronization
import Telemetry
import VFS

/// The reason why a block cannot be served.
enum OriginFailure: Error, Hashable {
  /// The file does not exist or has another version now.
  case gone
  /// Peers may not cache the file, or the block does not exist.
  case refused
  /// The failure is temporary.
  case busy

  init(_ status: Nfsstat4) {
    switch status {
    case .NFS4ERR_STALE, .NFS4ERR_BADHANDLE, .NFS4ERR_NOENT: self = .gone
    case .NFS4ERR_ACCESS, .NFS4ERR_PERM, .NFS4ERR_INVAL, .NFS4ERR_ISDIR, .NFS4ERR_WRONG_TYPE:
      self = .refused
    default: self = .busy
    }
  }

  var wire: FETCH1res {
    switch self {
    case .gone: .gone
    case .refused: .refused
    case .busy: .busy
    }
  }
}

/// Reads blocks of exported files for peers, compresses them, and adds their manifest.
///
/// A block is read, hashed and compressed on its first request and then cached for a while.
///
/// A peer that prefetches a block will also want the next ones. They are prepared together, on
/// several processors, and share a manifest that costs each peer one signature verification. If a
/// client is waiting, only the requested blocks are prepared.
package final class BlockExport: Sendable {
  typealias Failure = OriginFailure

  package let serveRules: ServeRules
  private let tree: ExportTree
  private let signer: BlockSigner
  let prepared = PreparedBlocks()
  /// The value of `blocks` when it was last seen to change, and the time of that.
  private let lastActivity = Mutex((blocks: 0, at: Instant.zero))
  private let lateDirectories = Mutex<DirectoryExport?>(nil)
  private let objectBlocks, describedBlocks, mismatches: Counter
  let manifests: ManifestStore?
  /// Indexed by the raw value of the encoding.
  private let encodedBlocks: [Counter]
  package let blocks: Counter
  package let uncompressedBytes: Counter
  package let storedBytes: Counter
  /// The smallest size of ordinary blocks that a peer may be using.
  package let leastBlockBytes = Atomic<Int>(0)

  package init(
    serveRules: ServeRules, signer: BlockSigner, manifests: ManifestStore? = nil,
    metrics: MetricRegistry
  ) {
    self.serveRules = serveRules
    tree = serveRules.tree
    self.manifests = manifests
    describedBlocks = metrics.counter(
      "blocks_described", "Blocks whose digests were sent to peers without the data.")
    mismatches = metrics.counter(
      "digest_mismatches", "Times that a file's data differed although its version was the same.")
    self.signer = signer
    blocks = metrics.counter("blocks_served", "Blocks sent to peers.")
    objectBlocks = metrics.counter(
      "object_blocks_served", "Blocks of directory objects and bundles sent to peers.")
    encodedBlocks = BlockEncoding.allCases.map {
      metrics.counter(
        "blocks_encoded", "Blocks prepared for peers, by the encoding that was chosen.",
        labels: [.init("encoding", "\($0)")])
    }
    uncompressedBytes = metrics.counter(
      "blocks_served_plain_bytes", "Uncompressed bytes of the blocks sent to peers.")
    storedBytes = metrics.counter(
      "blocks_served_stored_bytes", "Bytes of the blocks sent to peers, after compression.")
  }

  /// The source of directory objects. It needs the NFS server, which is created later.
  package var directories: DirectoryExport? {
    get { lateDirectories.withLock { $0 } }
    set { lateDirectories.withLock { $0 = newValue } }
  }

  /// Releases the prepared blocks when none was sent for 30 seconds. Call it about once a second.
  package func expire(now: Instant) {
    BufferPool.releaseIfIdle()
    let sent = Int(clamping: blocks.value &+ describedBlocks.value)
    let isIdle = lastActivity.withLock { last in
      if last.blocks != sent { last = (sent, now) }
      return now - last.at >= .seconds(30)
    }
    if isIdle { prepared.removeAll() }
  }

  /// Whether a block of this size is a page. Some sizes are possible for both.
  package func isPage(ofBytes size: Int) -> Bool {
    size < BlockOrigin.blockSizes[0]
      || size < leastBlockBytes.load(ordering: .relaxed) && Pages.sizes.contains(size)
  }

  /// The public key that verifies block signatures.
  var signingKey: [UInt8] { signer.publicKey }

  /// Reads a block of a file version, a directory object or a bundle. May block on disk I/O.
  ///
  /// The version is checked before and after the read.
  /// - Parameters:
  ///   - following: how many of the next blocks may be read and signed with this one.
  ///   - needsData: false if the manifest is enough. The result may then have no bytes.
  func read(
    _ file: BlockFile, _ index: UInt32, following: Int = 0, needsData: Bool = true,
    for caller: Caller
  ) throws(Failure) -> Block1 {
    let block = try prepare(file, index, following: following, needsData: needsData, for: caller)
    if needsData, file.objectID.name != nil { objectBlocks.add(1) }
    guard let wire = block.wire(index: index) else { throw .busy }
    (needsData ? blocks : describedBlocks).add(1)
    if needsData { prepared.recordSent(BlockKey(version: file.version, index: index)) }
    return wire
  }

  /// Does the work of `read` without counting the block as sent.
  @discardableResult
  func prepare(
    _ file: BlockFile, _ index: UInt32, following: Int, needsData: Bool, for caller: Caller
  ) throws(Failure) -> StoredBlock {
    let object = file.objectID
    let key = BlockKey(version: file.version, index: index)
    return try tree.shared.servingPeer { () throws(Failure) in
      if let name = object.name {
        return try read(name, key, blockBytes: file.blockBytes, needsData: needsData, for: caller)
      }
      do throws(Failure) {
        return try read(
          object.handle, key, blockBytes: file.blockBytes, following: following,
          needsData: needsData, for: caller)
      } catch {
        if error == .gone { directories?.objects.suspect(file: object.handle) }
        throw error
      }
    }
  }

  /// Returns the meter of an export's filer; nil if it has none. Never blocks.
  func meter(ofExport id: UInt32) -> FilerMeter? { tree.export(id: id)?.filerTraffic?.meter }

  /// Returns a block without bytes if its manifest is stored.
  private func described(_ key: BlockKey) -> StoredBlock? {
    manifests?.manifest(of: key).map(
      StoredBlock(encoding: .plain, uncompressedBytes: 0, bytes: ByteBuffer()).attaching)
  }

  // MARK: Directory objects and bundles

  /// Reads a block of a directory object or a bundle. The size in the request is ignored.
  private func read(
    _ name: ObjectName, _ key: BlockKey, blockBytes: Int, needsData: Bool, for caller: Caller
  ) throws(Failure) -> StoredBlock {
    guard let directories,
      tree.metadataExports(forPeerAt: caller.address).contains(key.version.file.export)
    else { throw .refused }
    var directory: ByteBuffer?
    var isPublic = false
    switch name.kind {
    case .directory: directory = try directories.object(name).0
    case .bundle: isPublic = try directories.packs.pack(of: name).0.permissionClass.isPublic
    }
    if !needsData, let known = described(key) { return known }
    return try prepared.block(key, through: key.index) { _ throws(Failure) in
      let members = directory == nil ? try directories.packs.members(of: name) : []
      let object =
        if let directory { directory } else { try read(members, isPublic: isPublic, for: caller) }
      let offset = Int(key.index) * blockBytes
      guard offset < object.readableBytes,
        let plain = object.getSlice(
          at: object.readerIndex + offset, length: min(blockBytes, object.readableBytes - offset))
      else { throw Failure.refused }
      let ends = members.reduce(into: [-offset]) { $0.append($0[$0.count - 1] + Int($1.size)) }
      return try compressAndSign(
        [plain], parts: Manifest1.parts(of: plain, endingAt: ends), from: key,
        of: members.map(\.handle), storesManifest: directory == nil)
    }
  }

  /// Returns the concatenated contents of a bundle's files.
  private func read(
    _ members: [DirectoryScanner.Member], isPublic: Bool, for caller: Caller
  ) throws(Failure) -> ByteBuffer {
    var parts: [SharedFiles.Part] = []
    func refuse(_ member: DirectoryScanner.Member, _ failure: Failure) -> Failure {
      guard failure != .busy else { return failure }
      directories?.objects.suspect(file: member.handle)
      return .gone
    }
    tree.shared.refresh(members.map(\.handle))
    for member in members {
      do throws(Failure) {
        let object = try find(member.handle, for: caller)
        let version = try self.version(of: object, change: member.change, for: caller)
        guard version.size == member.size else { throw .gone }
        parts.append((object, version, 0..<member.size))
      } catch {
        throw refuse(member, error)
      }
    }
    let (contents, failure) = tree.shared.read(parts, isPublic: isPublic) {
      ByteBufferAllocator().buffer(capacity: $0)
    }
    if let failure {
      // A local file with a writer must leave its bundle.
      let isWritten = failure == .NFS4ERR_DELAY && !parts[contents.count].object.isRemote
      throw refuse(members[contents.count], isWritten ? .gone : Failure(failure))
    }
    return contents.reduce(into: ByteBuffer()) { $0.writeImmutableBuffer($1) }
  }

  // MARK: Files

  private func read(
    _ handle: NfsFh4, _ key: BlockKey, blockBytes: Int, following: Int, needsData: Bool,
    for caller: Caller
  ) throws(Failure) -> StoredBlock {
    let object = try find(handle, for: caller)
    let version = try self.version(of: object, change: key.version.change, for: caller)
    guard UInt64(key.index) * UInt64(blockBytes) < version.size else { throw .refused }
    // A filer's writers cannot be seen here, and opening the file would cost it requests.
    let isRemote = tree.revalidateTime(of: object) != nil
    if !needsData, let known = described(key),
      isRemote ? true : !tree.isBeingWritten(try open(object))
    {
      return known
    }
    let batch = min(Manifest1.blockLimit, max(1, OriginBudget.machine.batchBytes / blockBytes))
    let rest = (key.index | UInt32(batch - 1)) - key.index
    let last = key.index + min(UInt32(clamping: following), rest)
    return try prepared.block(key, through: last) { keys throws(Failure) in
      let parts = keys.compactMap { next -> SharedFiles.Part? in
        let offset = UInt64(next.index) * UInt64(blockBytes)
        guard offset < version.size else { return nil }
        return (object, version, offset..<min(version.size, offset + UInt64(blockBytes)))
      }
      let (contents, failure) = tree.shared.read(parts) { BufferPool.buffer(capacity: $0) }
      // The failure of a later block is reported when that block is requested.
      if let failure, contents.isEmpty { throw Failure(failure) }
      return try compressAndSign(
        contents, from: key, of: [handle],
        storesManifest: !isPage(ofBytes: blockBytes))
    }
  }

  private func attempt<Value>(_ body: () throws(Nfsstat4) -> Value) throws(Failure) -> Value {
    try Result(catching: body).mapError { Failure($0) }.get()
  }

  private func find(_ handle: NfsFh4, for caller: Caller) throws(Failure) -> ExportedObject {
    let object = try attempt { () throws(Nfsstat4) in try tree.object(handle, for: caller) }
    guard object.type == .NF4REG else { throw .refused }
    return object
  }

  private func open(_ object: ExportedObject) throws(Failure) -> ExportedFile {
    try attempt { () throws(Nfsstat4) in try tree.openUnchecked(object) }
  }

  /// Returns a file's version if the peer may cache it and its change attribute equals `change`.
  private func version(of object: ExportedObject, change: Changeid4, for caller: Caller)
    throws(Failure) -> ContentVersion
  {
    let version = try attempt { () throws(Nfsstat4) in try tree.version(of: object) }
    guard serveRules.mayBeServed(object, byPeerAt: caller.address) else {
      // The rules match names, so the refusal may only mean that the file was just unlinked.
      throw version.hasName ? .refused : .gone
    }
    guard version.change == change, version.isSettled else { throw .gone }
    return version
  }

  /// Compresses consecutive blocks and attaches one manifest to all of them.
  /// - Parameter files: the files in the blocks. Their versions end if the digests have changed.
  private func compressAndSign(
    _ contents: [ByteBuffer], parts: [Manifest1.Part] = [], from first: BlockKey,
    of files: [NfsFh4], storesManifest: Bool
  ) throws(Failure) -> [StoredBlock] {
    typealias Hashed = (block: StoredBlock, digest: [UInt8])
    let results = TableLock([Hashed?](repeating: nil, count: contents.count))
    // These threads are shared by all exports, so they must not touch a file system.
    DispatchQueue.concurrentPerform(iterations: contents.count) { offset in
      var block = StoredBlock.compressing(contents[offset])
      block.bytes = block.bytes.compact
      encodedBlocks[Int(block.encoding.rawValue)].add(1)
      let hashed: Hashed = (block, BlockSigner.digest(of: contents[offset]))
      results.withLock { $0[offset] = hashed }
    }
    let all: [Hashed] = results.withLock { $0 }.compactMap { $0 }
    guard let manifest = signer.sign(all.map { $0.digest }, parts: parts, from: first) else {
      throw .busy
    }
    if storesManifest, manifests?.insert(manifest, of: first.version) == false {
      mismatches.add(1)
      for file in files {
        _ = try? tree.shared.endVersion(of: tree.objectUnchecked(file))
        directories?.objects.suspect(file: file)
      }
      throw .gone
    }
    return all.map { $0.block.attaching(manifest) }
  }
}

extension BlockExport {
  var tableSizes: [TableSize] {
    prepared.tableSizes + [TableSize("spare_buffers", BufferPool.spareCount)]
      + (directories?.tableSizes ?? []) + (manifests?.tableSizes ?? [])
  }
}
