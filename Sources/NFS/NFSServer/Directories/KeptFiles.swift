import NFSv4
import Support
import Synchronization
import VFS

/// The files that the MDS keeps readable on behalf of peers that serve metadata, even if they are
/// removed or lose their permissions. This class is thread-safe.
///
/// A directory object *offers* its files, so that peers open them without asking.
/// A peer then names its open files, and the MDS opens and *keeps* them. The `Offer` covers the
/// time in between.
public final class KeptFiles<FileSystem: VirtualFileSystem>: StateAccess {
  /// The maximum number of files, each of which holds two descriptors. Others are not kept.
  static var limit: Int { 8192 }

  /// Files of one permission class, by the upper halves of their `FileID`s.
  public struct Group: Sendable {
    public var ids: [UInt64]
    /// Whether a peer may have let its users open them. It must not block.
    public let isOffered: @Sendable (MemberID) -> Bool

    public init(ids: [UInt64], isOffered: @escaping @Sendable (MemberID) -> Bool) {
      (self.ids, self.isOffered) = (ids, isOffered)
    }
  }

  private struct Kept {
    let handle: NfsFh4
    let file: FileSystem.OpenFile
    var expiry: Instant
    /// The latest offers that have ended while the file was kept, without their files.
    var offers: [Group] = []
  }

  /// The files of one directory object. They stop being offered when it is released.
  public final class Offer: Sendable {
    private let owner: KeptFiles
    private let held: [FileSystem.OpenFile]
    /// The number of files that are kept alive, from the start of `holding`.
    public var heldCount: Int { held.count }

    /// - Parameter holding: regular files to keep alive too, each of which takes a descriptor.
    public init(_ groups: [Group], holding: [FileSystem.Object], of owner: KeptFiles) {
      let count = owner.offers.withLock { offers in
        let count = min(holding.count, owner.holdLimit - offers.heldCount)
        offers.heldCount += count
        return count
      }
      (self.owner, held) = (
        owner, holding.prefix(count).map(owner.serverState.fileSystem.keepAlive)
      )
      owner.offers.withLock { $0.groups[ObjectIdentifier(self)] = groups }
    }

    deinit {
      let (id, count) = (ObjectIdentifier(self), held.count)
      let groups = owner.offers.withLock { $0.groups[id] } ?? []
      owner.files.withLock { files in
        for group in groups where !files.isEmpty {
          let ended = Group(ids: [], isOffered: group.isOffered)
          for file in group.ids {
            // The first offer is kept for the oldest open, and the last ones for newer opens.
            if files[file]?.offers.count == 4 { files[file]?.offers.remove(at: 1) }
            files[file]?.offers.append(ended)
          }
        }
      }
      owner.offers.withLock { ($0.groups[id], $0.heldCount) = (nil, $0.heldCount - count) }
    }
  }

  public let serverState: ServerState<FileSystem>
  private let lifetime: Duration
  private let files = TableLock<[UInt64: Kept]>([:])
  private let refusals = Atomic<Int>(0)
  private let holdLimit: Int
  /// The files of each offer, and the number of held files.
  private let offers = TableLock((groups: [ObjectIdentifier: [Group]](), heldCount: 0))

  /// - Parameter holdLimit: the maximum number of files that offers hold. Peers relay the opens of
  ///   other large files.
  init(serverState: ServerState<FileSystem>, leaseSeconds: UInt32, holdLimit: Int) {
    (self.serverState, self.holdLimit) = (serverState, holdLimit)
    lifetime = .seconds(2 * Int64(leaseSeconds))
  }

  /// The number of kept files.
  public var count: Int { files.withLock { $0.count } }

  /// The number of further files that offers may hold.
  public var spareHoldCount: Int { holdLimit - offers.withLock { $0.heldCount } }

  var offerCount: Int { offers.withLock { $0.groups.count } }

  private static func id(of handle: NfsFh4) -> UInt64 { FileID(hashing: handle.bytes).high }

  /// Whether a peer may have opened a file for a user, whatever its permissions are now. It reads
  /// all offers, so call it only for a user who has lost access.
  func wasOffered(_ handle: NfsFh4, to peer: MemberID) -> Bool {
    let id = Self.id(of: handle)
    return (groups(offering: id) + files.withLock { $0[id]?.offers ?? [] })
      .contains { $0.isOffered(peer) }
  }

  /// Keeps a file that is about to lose its name, if a peer that cannot be asked may have it open.
  /// That peer's own copy does not outlive its process. It reads all offers.
  func keepIfOffered(_ object: FileSystem.Object, _ context: Context) throws(Nfsstat4) {
    // Leave half of the table to the files that are known to be open.
    guard object.type == .NF4REG, count < Self.limit / 2,
      !groups(offering: Self.id(of: object.handle)).isEmpty
    else { return }
    try keep([object.handle], in: [object.exportID], context)
  }

  private func groups(offering id: UInt64) -> [Group] {
    offers.withLock { $0.groups }.values.joined().filter { $0.ids.contains(id) }
  }

  /// Returns how many files could not be kept since the last call.
  public func takeRefusals() -> Int { refusals.exchange(0, ordering: .relaxed) }

  /// Keeps regular files of these exports for two more lease periods.
  /// - Throws: `wouldBlock` on an event loop, unless all are kept already.
  func keep(_ handles: [NfsFh4], in exports: [UInt32], _ context: Context) throws(Nfsstat4) {
    guard !handles.isEmpty else { return }
    let (fileSystem, expiry) = (serverState.fileSystem, now() + lifetime)
    let allowed = handles.filter { exports.contains(fileSystem.exportID(of: $0)) }
    let missing = files.withLock { files in
      for handle in allowed { files[Self.id(of: handle)]?.expiry = expiry }
      return allowed.filter { files[Self.id(of: $0)] == nil }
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
      let (id, kept) = (
        Self.id(of: handle), Kept(handle: object.handle, file: file, expiry: expiry)
      )
      let isKept = files.withLock { files in
        if files[id] == nil, files.count < Self.limit { files[id] = kept }
        return files[id] != nil
      }
      if !isKept { refusals.add(1, ordering: .relaxed) }
    }
  }

  /// Releases the files that no peer has reported as open for two lease periods. Closes them on
  /// their exports' threads, because the last close of a removed file can block on disk I/O.
  func expire() {
    let now = now()
    let expired = files.withLock { files in files.compactMap { $1.expiry <= now ? $1.handle : nil }
    }
    let fileSystem = serverState.fileSystem
    for (export, handles) in Dictionary(grouping: expired, by: { fileSystem.exportID(of: $0) }) {
      serverState.scheduler.runOnExportThread(export) { [self] in
        let released = files.withLock { files in
          handles.compactMap { handle -> FileSystem.OpenFile? in
            guard let kept = files[Self.id(of: handle)], kept.expiry <= now else { return nil }
            files[Self.id(of: handle)] = nil
            return kept.file
          }
        }
        withExtendedLifetime(released) {}
      }
    }
  }
}
