import NFSv4
import Support
import Synchronization
import VFS

/// The files that the MDS keeps readable on behalf of peers that serve metadata, even if they are
/// removed or lose their permissions. This class is thread-safe.
///
/// A directory object *offers* its world-readable files, so that peers open them without asking.
/// A peer then names its open files, and the MDS opens and *keeps* them. The `Offer` covers the
/// time in between.
public final class KeptFiles<FileSystem: VirtualFileSystem>: StateAccess {
  /// The maximum number of files, each of which holds two descriptors. Others are not kept.
  static var limit: Int { 8192 }

  private struct Kept {
    let file: FileSystem.OpenFile
    var expiry: Instant
    /// Whether every user could open the file at a peer when it was named.
    var wasOffered = false
  }

  /// The files of one directory object. They stop being offered when it is released.
  public final class Offer: Sendable {
    private let owner: KeptFiles
    private let files = TableLock((ids: [FileID](), held: [FileSystem.OpenFile]()))

    /// Creates an offer without files.
    public init(of owner: KeptFiles) { self.owner = owner }

    /// Adds a regular file that every user may read.
    /// - Parameter holds: whether to keep the file alive too, which takes a descriptor.
    /// - Returns: whether the file is held.
    public func add(_ object: FileSystem.Object, holds: Bool) -> Bool {
      let id = FileID(hashing: object.handle.bytes)
      let isHeld = owner.offers.withLock { offers in
        offers.counts[id, default: 0] += 1
        guard holds, offers.heldCount < owner.holdLimit else { return false }
        offers.heldCount += 1
        return true
      }
      let held = isHeld ? [owner.serverState.fileSystem.keepAlive(object)] : []
      files.withLock { files in
        files.ids.append(id)
        files.held += held
      }
      return isHeld
    }

    deinit {
      let (ids, held) = files.withLock { $0 }
      owner.offers.withLock { offers in
        offers.heldCount -= held.count
        for id in ids { offers.counts[id] = offers.counts[id].flatMap { $0 > 1 ? $0 - 1 : nil } }
      }
    }
  }

  public let serverState: ServerState<FileSystem>
  private let lifetime: Duration
  private let files = TableLock<[NfsFh4: Kept]>([:])
  private let refusals = Atomic<Int>(0)
  private let holdLimit: Int
  /// The number of offers of each file, and the number of held files.
  private let offers = TableLock((counts: [FileID: Int](), heldCount: 0))

  /// - Parameter holdLimit: the maximum number of files that offers hold. Peers relay the opens of
  ///   other large files.
  init(serverState: ServerState<FileSystem>, leaseSeconds: UInt32, holdLimit: Int) {
    (self.serverState, self.holdLimit) = (serverState, holdLimit)
    lifetime = .seconds(2 * Int64(leaseSeconds))
  }

  /// The number of kept files.
  public var count: Int { files.withLock { $0.count } }

  var offeredCount: Int { offers.withLock { $0.counts.count } }

  /// Whether any user may have opened a file at a peer, whatever its permissions are now.
  func wasOffered(_ handle: NfsFh4) -> Bool {
    offers.withLock { $0.counts[FileID(hashing: handle.bytes)] != nil }
      || files.withLock { $0[handle]?.wasOffered == true }
  }

  /// Returns how many files could not be kept since the last call.
  public func takeRefusals() -> Int { refusals.exchange(0, ordering: .relaxed) }

  /// Keeps regular files of these exports for two more lease periods.
  /// - Throws: `wouldBlock` on an event loop, unless all are kept already.
  func keep(_ handles: [NfsFh4], in exports: [UInt32], _ context: Context) throws(Nfsstat4) {
    guard !handles.isEmpty else { return }
    let (fileSystem, expiry) = (serverState.fileSystem, now() + lifetime)
    let allowed = handles.filter { exports.contains(fileSystem.exportID(of: $0)) }
    let offered = Set(allowed.filter(wasOffered))
    let missing = files.withLock { files in
      for handle in allowed { files[handle]?.expiry = expiry }
      for handle in offered { files[handle]?.wasOffered = true }
      return allowed.filter { files[$0] == nil }
    }
    guard missing.isEmpty || context.mayBlock else { throw .wouldBlock }
    for handle in missing {
      let object: FileSystem.Object
      do throws(Nfsstat4) {
        object = try fileSystem.object(handle, for: context.caller)
      } catch {
        if error != .NFS4ERR_STALE { refusals.add(1, ordering: .relaxed) }
        continue
      }
      guard object.type == .NF4REG else { continue }
      // If the open fails, `keepAlive` keeps the file readable, but not across an MDS restart.
      let file = (try? fileSystem.openUnchecked(object)) ?? fileSystem.keepAlive(object)
      let kept = Kept(file: file, expiry: expiry, wasOffered: offered.contains(handle))
      let isKept = files.withLock { files in
        if files[handle] == nil, files.count < Self.limit { files[handle.detached()] = kept }
        return files[handle] != nil
      }
      if !isKept { refusals.add(1, ordering: .relaxed) }
    }
  }

  /// Releases the files that no peer has reported as open for two lease periods. Closes them on
  /// their exports' threads, because the last close of a removed file can block on disk I/O.
  func expire() {
    let now = now()
    let expired = files.withLock { files in files.compactMap { $1.expiry <= now ? $0 : nil } }
    let fileSystem = serverState.fileSystem
    for (export, handles) in Dictionary(grouping: expired, by: { fileSystem.exportID(of: $0) }) {
      serverState.scheduler.runOnExportThread(export) { [self] in
        let released = files.withLock { files in
          handles.compactMap { handle -> FileSystem.OpenFile? in
            guard let kept = files[handle], kept.expiry <= now else { return nil }
            files[handle] = nil
            return kept.file
          }
        }
        withExtendedLifetime(released) {}
      }
    }
  }
}
