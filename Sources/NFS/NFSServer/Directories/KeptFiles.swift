import NFSv4
import Support
import Synchronization
import VFS

/// The files that the MDS keeps open on behalf of peers that serve metadata. A client opens such a
/// file at its peer, which reports it to the MDS. The MDS then opens the file itself, so that the
/// file stays readable if it is removed. This class is thread-safe.
public final class KeptFiles<FileSystem: VirtualFileSystem>: StateAccess {
  /// The maximum number of files, each of which holds two descriptors. Others are not kept.
  static var limit: Int { 8192 }

  private struct Kept {
    let file: FileSystem.OpenFile
    var expiry: Instant
  }

  public let serverState: ServerState<FileSystem>
  private let lifetime: Duration
  private let files = TableLock<[NfsFh4: Kept]>([:])
  private let refusals = Atomic<Int>(0)

  init(serverState: ServerState<FileSystem>, leaseSeconds: UInt32) {
    self.serverState = serverState
    lifetime = .seconds(2 * Int64(leaseSeconds))
  }

  /// The number of kept files.
  public var count: Int { files.withLock { $0.count } }

  /// Returns how many files could not be kept since the last call.
  public func takeRefusals() -> Int { refusals.exchange(0, ordering: .relaxed) }

  /// Keeps regular files of these exports for two more lease periods.
  /// - Throws: `wouldBlock` on an event loop, unless all are kept already.
  func keep(_ handles: [NfsFh4], in exports: [UInt32], _ context: Context) throws(Nfsstat4) {
    guard !handles.isEmpty else { return }
    let (fileSystem, expiry) = (serverState.fileSystem, now() + lifetime)
    let allowed = handles.filter { exports.contains(fileSystem.exportID(of: $0)) }
    let missing = files.withLock { files in
      for handle in allowed { files[handle]?.expiry = expiry }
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
      let kept = Kept(file: file, expiry: expiry)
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
