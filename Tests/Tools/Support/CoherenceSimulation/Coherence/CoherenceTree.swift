import NFSServer
import NFSv4
import NIOCore
import Support
import Synchronization
import VFS

/// The exported files of a simulated history: a few regular files in one directory. Each write
/// stores a unique number in an eight-byte block.
///
/// Change attributes come from a wall clock that can jump and is as coarse as a kernel's. A change
/// through the server always gets a new value, but a direct change may repeat the previous one.
final class CoherenceTree: VirtualFileSystem, FileWriting, ServePolicy {
  struct Object: FileObject {
    let id: UInt64
    var handle: NfsFh4 { NfsFh4(ByteBuffer(integer: id)) }
    var type: NfsFtype4 {
      if id == CoherenceTree.rootID || CoherenceTree.subdirectories.contains(id) { return .NF4DIR }
      return id < CoherenceTree.firstLinkID ? .NF4REG : .NF4LNK
    }
    var exportID: UInt32 { 1 }
  }

  struct OpenFile: Sendable {
    let id: UInt64
    var access = FileAccess.read
  }

  static let rootID: UInt64 = 1
  static let blockBytes = 8
  /// The granularity of a kernel's timestamps.
  private static let tickNanoseconds: UInt64 = 4_000_000
  private static let settling: UInt64 = 2_000_000_000

  private struct File {
    var blocks: [UInt64]
    /// The change attribute, in nanoseconds.
    var change: UInt64
    var isWorldReadable = false
  }

  private struct State {
    var files: [UInt64: File] = [:]
    var nextStamp: UInt64 = 1
    var oracle: CoherenceOracle
    var scarceUntil = Instant.zero
  }

  let world: CoherenceWorld
  /// The file ID of each name in each directory. Only a `DirectoryHistory` has names.
  let listings = Mutex<[UInt64: [[UInt8]: UInt64]]>([:])
  let servesMetadata = Mutex(false)
  private let state: Mutex<State>

  init(_ world: CoherenceWorld, fileCount: Int, blockCount: Int, localBound: Duration) {
    self.world = world
    state = Mutex(State(oracle: CoherenceOracle(localBound: localBound)))
    for id in 2..<UInt64(fileCount + 2) {
      state.withLock { $0.files[id] = File(blocks: [], change: 1) }
      for index in 0..<blockCount { _ = set(id, index, isLocal: false) }
      state.withLock { $0.files[id]?.change = 1 }
      let isWorldReadable = world.chance(3, in: 4)
      state.withLock { $0.files[id]?.isWorldReadable = isWorldReadable }
    }
  }

  var files: [Object] { state.withLock { $0.files.keys.sorted().map { Object(id: $0) } } }

  func blockCount(of file: UInt64) -> Int { state.withLock { $0.files[file]?.blocks.count ?? 0 } }

  /// Simulates a shortage of descriptors, during which the server recalls delegations.
  func makeDescriptorsScarce(until end: Instant) { state.withLock { $0.scarceUntil = end } }

  var descriptorQuotaPerHost: Int? { state.withLock { world.now < $0.scarceUntil ? 16 : nil } }

  var wallClock: UInt64 {
    let (seconds, attoseconds) = (world.now.sinceOrigin + world.wallClockOffset).components
    return UInt64(seconds) * 1_000_000_000 + UInt64(attoseconds / 1_000_000_000)
  }

  /// Gives access to the oracle, which records every version of every block.
  func withOracle<Value: Sendable>(_ body: (inout CoherenceOracle) -> Value) -> Value {
    state.withLock { body(&$0.oracle) }
  }

  // MARK: Changing

  /// Writes a new number into a block.
  /// - Returns: the number.
  @discardableResult
  func set(_ file: UInt64, _ index: Int, isLocal: Bool) -> UInt64 {
    let stamp = state.withLock { state in
      defer { state.nextStamp += 1 }
      return state.nextStamp
    }
    change(file, isLocal: isLocal) { blocks in
      while blocks.count <= index { blocks.append(0) }
      blocks[index] = stamp
    }
    return stamp
  }

  func truncate(_ file: UInt64, to count: Int, isLocal: Bool) {
    change(file, isLocal: isLocal) { blocks in
      while blocks.count < count { blocks.append(0) }
      blocks.removeLast(blocks.count - count)
    }
  }

  /// Gives an object a new change attribute, and creates the object if it does not exist.
  func touch(_ id: UInt64) {
    state.withLock { if $0.files[id] == nil { $0.files[id] = File(blocks: [], change: 1) } }
    change(id, isLocal: false) { _ in }
  }

  func changeAttribute(of id: UInt64) -> UInt64? { state.withLock { $0.files[id]?.change } }

  private func change(_ id: UInt64, isLocal: Bool, _ body: (inout [UInt64]) -> Void) {
    let (moment, now, clock) = (world.tick(), world.now, wallClock)
    let tick = clock - clock % Self.tickNanoseconds
    state.withLock { state in
      guard var file = state.files[id] else { return }
      let before = file.blocks
      body(&file.blocks)
      file.change = isLocal || tick > file.change ? tick : file.change + 1
      state.files[id] = file
      for index in 0..<max(before.count, file.blocks.count) {
        let stamp = index < file.blocks.count ? file.blocks[index] : nil
        guard index >= before.count || stamp != before[index] else { continue }
        world.note("file \(id), block \(index): \(stamp ?? 0)\(isLocal ? ", locally" : "")")
        state.oracle.changed(
          id, UInt32(index), to: stamp, at: moment, time: now, isLocal: isLocal)
      }
    }
  }

  // MARK: VirtualFileSystem

  func root() throws(Nfsstat4) -> Object { Object(id: Self.rootID) }

  func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Object {
    let id: UInt64? = handle.bytes.getInteger(at: handle.bytes.readerIndex)
    guard let id, handle.bytes.readableBytes == 8 else { throw .NFS4ERR_BADHANDLE }
    guard id == Self.rootID || state.withLock({ $0.files[id] != nil }) else {
      throw .NFS4ERR_STALE
    }
    return Object(id: id)
  }

  func open(
    _ object: Object, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> OpenFile {
    world.interleave()
    return OpenFile(id: object.id, access: access)
  }

  func upgrade(
    _ file: OpenFile, adding access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> OpenFile {
    OpenFile(id: file.id, access: file.access.union(access))
  }

  func prepareWriting(_ file: OpenFile) throws(Nfsstat4) -> OpenFile {
    world.interleave()
    return OpenFile(id: file.id, access: file.access.subtracting(.later))
  }

  func openUnchecked(_ object: Object) throws(Nfsstat4) -> OpenFile { OpenFile(id: object.id) }

  func keepAlive(_ object: Object) -> OpenFile { OpenFile(id: object.id) }

  func version(of file: OpenFile) throws(Nfsstat4) -> ContentVersion {
    world.interleave()
    let clock = wallClock
    guard let found = state.withLock({ $0.files[file.id] }) else { throw .NFS4ERR_STALE }
    world.interleave()
    return ContentVersion(
      change: found.change, size: UInt64(found.blocks.count * Self.blockBytes),
      isSettled: clock >= found.change && clock - found.change >= Self.settling)
  }

  func version(of object: Object) throws(Nfsstat4) -> ContentVersion {
    try version(of: OpenFile(id: object.id))
  }

  func flavors(of object: Object, entry: [UInt8]?, for caller: Caller) -> [SecurityFlavor] {
    [.sys]
  }
  func hasExports(for address: HostAddress) -> Bool { true }
  func isServedPrivately(_ object: Object) -> Bool { false }
  func peersAllowed(for object: Object) -> (@Sendable (HostAddress) -> Bool)? { nil }

  func mayBeServedByPeers(_ object: Object) -> Bool {
    state.withLock { $0.files[object.id] != nil }
  }

  func metadataExports(forPeerAt address: HostAddress) -> [UInt32] {
    servesMetadata.withLock { $0 } ? [1] : []
  }

  func isWorldReadable(_ object: Object, change: UInt64) -> Bool {
    state.withLock { $0.files[object.id]?.isWorldReadable ?? false }
  }

  func read(
    _ file: OpenFile, at offset: UInt64, into destination: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    world.interleave()
    guard let blocks = state.withLock({ $0.files[file.id]?.blocks }) else { throw .NFS4ERR_STALE }
    let bytes = blocks.flatMap { stamp in
      withUnsafeBytes(of: stamp.bigEndian) { Array($0) }
    }.dropFirst(Int(offset)).prefix(destination.count)
    destination.copyBytes(from: bytes)
    return bytes.count
  }

  /// Writes one block. The tree ignores `data` and stores a new unique number.
  func write(
    _ file: OpenFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4) {
    world.interleave()
    set(file.id, Int(offset) / Self.blockBytes, isLocal: false)
    world.interleave()
    return (data.count, .FILE_SYNC4)
  }

  func setAttributes(
    _ attributes: FileAttributes, of object: Object, through file: OpenFile?, for caller: Caller
  ) -> SetAttributesResult {
    world.interleave()
    if let size = attributes.size {
      truncate(object.id, to: Int(size) / Self.blockBytes, isLocal: false)
    } else {
      touch(object.id)
    }
    world.interleave()
    return SetAttributesResult(status: .NFS4_OK, set: Fattr4(attributes).attrmask)
  }

  func isReadOnly(_ object: Object, for caller: Caller) -> Bool { false }
  func isOwner(_ caller: Caller, of object: Object) throws(Nfsstat4) -> Bool { true }

  func supportedAttributes(of object: Object) throws(Nfsstat4) -> Bitmap4 {
    Bitmap4(attributes: [FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.MODE])
  }

  func attributes(of object: Object, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes {
    let version = try version(of: object)
    var attributes = FileAttributes()
    attributes.type = object.type
    attributes.change = version.change
    attributes.size = version.size
    attributes.fileid = object.id
    return attributes
  }

  func access(
    to object: Object, wanted: UInt32, for caller: Caller
  ) throws(Nfsstat4) -> UInt32 { wanted }
}
