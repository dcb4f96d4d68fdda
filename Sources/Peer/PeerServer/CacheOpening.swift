import BlockStore
import Glibc
import Supervision
import Telemetry

/// Opens the disk cache of a starting peer. If that fails or takes long, the peer starts without
/// it, and `CacheDirectoryMonitor` takes over.
enum CacheOpening {
  /// How long the start waits for a large cache or a slow disk. Until the cache is open, blocks
  /// that it holds are fetched again.
  private static let timeLimit = Duration.seconds(RuntimeDirectory.hasWaitingMounts ? 1 : 30)

  /// It blocks.
  /// - Returns: the directory from which to read the peer's identity.
  /// - Throws: unless mounts wait, if the cache belongs to another process or a newer version, or
  ///   if there is no runtime directory to keep the identity in.
  static func open(_ store: BlockStore, at path: String, problems: ProblemTracker)
    throws(BlockStoreError) -> String
  {
    let status = within(timeLimit) { store.checkDirectory() }
    var detail = "it is still being opened"
    if case .unusable(let error) = status {
      switch error {
      case .refused where RuntimeDirectory.path != nil: break
      default: if !RuntimeDirectory.hasWaitingMounts { throw error }
      }
      detail = "\(error)"
    }
    if status != .restored {
      problems.report(
        Problem(.cacheDirectoryUnusable, subject: path, detail: detail), for: .seconds(Int32.max))
    }
    guard let copies = RuntimeDirectory.path else { return path }
    // To the waiting mounts, a peer with another identity would be another server.
    let needsCopy = RuntimeDirectory.hasWaitingMounts || status != .restored
    if needsCopy, RuntimeDirectory.read("identity") != nil { return copies }
    return within(timeLimit) { access(path + "/identity", F_OK) } == nil ? copies : path
  }
}
