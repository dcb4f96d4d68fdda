import AdminAPI
import BlockStore
import ClusterWire
import Coherence
import NFSv4
import NIOCore
import NIOPosix
import PeerDirectories
import Support
import Swarm
import Synchronization

/// Performs a job's action on individual files.
package struct JobWorker: Sendable {
  /// The result for one file.
  struct Outcome: Sendable {
    var blocksCorrupt = 0
    /// The error message for the operator, or nil on success.
    var failure: String?
    /// The bundle in which `warm` has loaded the file, if any.
    var bundle: BlockFile?
  }

  /// The number of concurrent block fetches per job while the storage is near.
  private static let window = 16
  /// Fetching pauses while more than this many bytes are queued for writing to disk.
  static let waitingBytes = 16 << 20
  /// The maximum number of attempts to fetch a block.
  static let attempts = 4
  /// How long an MDS that has just started may defer fetches, until it has the peer's first report.
  static let startupTime = Duration.seconds(5)

  let reader: BlockReader
  let exchange: BlockExchange
  let store: BlockStore
  let threads: NIOThreadPool
  let quotaBytes: Int
  /// Loads the object of a directory, if it has one, and returns the entry of a file in it.
  package var warmDirectory: @Sendable (NfsFh4, _ file: NfsFh4?) async -> ListedFile? = { _, _ in
    nil
  }
  /// Returns the exports whose small files are cached in bundles.
  package var bundledExports: @Sendable () -> [UInt32] = { [] }
  /// How long ago the peer registered, or nil if it is not connected to the MDS.
  package var registrationAge: @Sendable () -> Duration? = { JobWorker.startupTime }
  /// For a `warm` job that spreads its files, the number of homes that get each block.
  var copies: Int?

  package init(
    reader: BlockReader, exchange: BlockExchange, store: BlockStore, threads: NIOThreadPool,
    quotaBytes: Int
  ) {
    self.reader = reader
    self.exchange = exchange
    self.store = store
    self.threads = threads
    self.quotaBytes = quotaBytes
  }

  /// The bytes that a job may have in flight. At a distance, they follow the rate of the link.
  var windowBytes: Int {
    let least = Self.window * exchange.geometry.baseBytes
    guard exchange.distance.isAnyFar else { return least }
    return max(least, exchange.windowBytes.load(ordering: .relaxed))
  }

  /// Returns the bytes of the window that a file takes. Only `warm` processes files concurrently.
  /// Other actions take the whole window, so that their disk I/O does not delay client reads.
  func share(of file: BlockFile, for action: JobAction) -> Int {
    guard action == .warm else { return windowBytes }
    guard exchange.distance.roundTrip(to: file.id.export) > .zero else {
      return min(Self.window, max(1, Int(file.blockCount))) * exchange.geometry.baseBytes
    }
    // The next file starts before a large one ends, so that the link is never idle.
    return min(windowBytes / 2, file.size == 0 ? 32 << 10 : max(Int(clamping: file.size), 4 << 10))
  }

  /// Performs `action` on one file.
  /// - Parameters:
  ///   - directory: see `JobFile.directory`.
  ///   - done: reports progress in bytes, for blocks that are cached or that `warm` fetches.
  func perform(
    _ action: JobAction, _ file: BlockFile, in directory: NfsFh4? = nil, pace: JobThrottle,
    done: @escaping @Sendable (Int) -> Void
  ) async -> Outcome {
    switch action {
    case .warm where file.size == 0:
      await waitForMDS()
      _ = await warmDirectory(file.handle, nil)
      return Outcome()
    case .warm:
      if let directory, let bundle = await warmBundle(of: file, in: directory, pace: pace) {
        done(Int(clamping: file.size))
        return Outcome(bundle: bundle)
      }
      return await warm(file, pace: pace, done: done)
    case .verify:
      let keys = (0..<file.blockCount).lazy.map { BlockKey(version: file.version, index: $0) }
      return await check(keys, done: done)
    case .evict:
      let held = heldBytes(file)
      // An earlier version may have had the other block size.
      for size in [exchange.geometry.baseBytes, exchange.geometry.largeBytes] + Pages.sizes {
        exchange.held.forget(file.divided(into: size).version)
      }
      done(held)
      return Outcome()
    case .pin, .unpin:
      let isPinned = action == .pin
      let size = Int(clamping: file.size)
      let failure = try? await threads.runIfActive { () -> String? in
        if isPinned, store.pinnedBytes > quotaBytes / 2 - size {
          return "pinned files would exceed half of cache.bytes"
        }
        // The ID includes the block size, which can change when the file grows or shrinks.
        let small = file.divided(into: exchange.geometry.baseBytes).version.file
        let large = file.divided(into: exchange.geometry.largeBytes).version.file
        return store.setPinned(isPinned, small, large)
          ? nil : "cannot write the list of pinned files; check the cache disk"
      }
      if let failure { return Outcome(failure: failure) }
      // A bundle gets a new name whenever its directory changes, so a pin cannot follow it.
      if isPinned, file.size <= DirectoryObject.Pack.fileLimitBytes,
        bundledExports().contains(file.id.export)
      {
        return await warm(file, pace: pace, done: done)
      }
      done(heldBytes(file))
      return Outcome()
    case .drain, .drainPersistent, .undrain: return Outcome()
    }
  }

  /// Checks or evicts all cached bundles of some packs.
  /// - Parameter packs: the upper halves of their IDs.
  func perform(
    _ action: JobAction, packs: Set<UInt64>, done: @escaping @Sendable (Int) -> Void
  ) async -> Outcome {
    guard !packs.isEmpty else { return Outcome() }
    let keys = try? await threads.runIfActive {
      store.heldKeys().filter { packs.contains($0.version.file.high) }
    }
    guard action == .evict else { return await check(keys ?? [], done: done) }
    try? await threads.runIfActive {
      for key in keys ?? [] { done(store.describe(key)?.uncompressedBytes ?? 0) }
      _ = exchange.held.forget { packs.contains($0.high) }
    }
    return Outcome()
  }

  private func size(_ index: UInt32, of file: BlockFile) -> Int {
    file.uncompressedBytes(of: index)
  }

  // MARK: Warming

  /// Returns the error message for warmed blocks that are no longer in the cache.
  /// - Parameter evicted: the cache's eviction count when the job started.
  func reasonForLoss(since evicted: UInt64) -> String {
    let cache = store.statistics
    // A full cache can be below its quota, because a segment may be free but not yet written.
    if cache.bytes >= quotaBytes / 10 * 8 {
      return "the files do not fit in the cache; increase cache.bytes"
    }
    return cache.wasFull || cache.evicted > evicted
      ? "the files do not fit in the cache; free up space on the disk of cache.path"
      : "the disk of cache.path was too slow or failed; check the peer's log and retry the job"
  }

  /// Loads the bundle from which mounts will read a small file.
  /// - Returns: nil if the file is cached under its own name, or has to be loaded under it.
  private func warmBundle(of file: BlockFile, in directory: NfsFh4, pace: JobThrottle) async
    -> BlockFile?
  {
    // A job entitles a peer to private files, but not to their bundles.
    guard heldBytes(file) == 0, let listed = await warmDirectory(directory, file.handle),
      listed.change == file.version.change, listed.permissions.value.isPublic,
      let bundles = listed.locations(in: exchange.geometry).bundles
    else { return nil }
    let choices = [bundles.shared, bundles.alone]
    let cached = choices.first { missingBytes($0) == 0 }
    let bundle = cached ?? choices[0]
    exchange.gate.record(0, of: bundle.objectID, version: bundle.version)
    // All files of a bundle come here, so each counts only with its own size.
    if cached == nil { await pace.wait(for: Int(clamping: file.size)) }
    let outcome = await warm(bundle, pace: JobThrottle(bytesPerSecond: nil)) { _ in }
    return outcome.failure == nil ? bundle : nil
  }

  private func warm(
    _ file: BlockFile, pace: JobThrottle, done: @escaping @Sendable (Int) -> Void
  ) async -> Outcome {
    guard exchange.mayKeep(file.version.file) else {
      return Outcome(failure: "the export rules do not allow this peer to cache the file")
    }
    return await withTaskGroup(of: Bool.self) { group in
      var isComplete = true
      var running = 0
      for index in blocksToWarm(of: file) {
        if Task.isCancelled { break }
        let bytes = size(index, of: file)
        let key = BlockKey(version: file.version, index: index)
        if !store.contains(key) {
          await waitForDisk()
          store.expect(key)
        }
        if copies != nil { _ = store.adopt([(key, bytes)], isForced: true) }
        if !store.contains(key) { exchange.held.storeAgain(key) }
        // Reads after a job are cache hits, however recently the job fetched the block.
        let warmed: @Sendable () -> Void = {
          exchange.held.undelivered.withLock { $0.forget(key) }
          done(bytes)
        }
        if store.use(key, isLocal: copies == nil) {
          warmed()
          continue
        }
        await pace.wait(for: bytes)
        if running >= max(Self.window, windowBytes / file.blockBytes),
          let arrived = await group.next()
        {
          isComplete = isComplete && arrived
          running -= 1
        }
        running += 1
        group.addTask {
          let arrived = await get(index, of: file)
          if arrived { warmed() }
          return arrived
        }
      }
      for await arrived in group { isComplete = isComplete && arrived }
      return Outcome(
        failure: isComplete ? nil : "cannot fetch some blocks; run 'p2pnfs why' for this file")
    }
  }

  private func blocksToWarm(of file: BlockFile) -> some Sequence<UInt32> {
    (0..<file.blockCount).lazy.filter { [copies, exchange] index in
      copies.map { exchange.isHome(of: BlockKey(version: file.version, index: index), copies: $0) }
        ?? true
    }
  }

  /// Returns the number of bytes of a file that `warm` should have left in the disk cache, but are
  /// not there.
  func missingBytes(_ file: BlockFile) -> Int {
    blocksToWarm(of: file).filter { !store.contains(BlockKey(version: file.version, index: $0)) }
      .reduce(0) { $0 + size($1, of: file) }
  }

  /// Waits for the write queue to shrink. The cache drops blocks that arrive faster than it writes.
  private func waitForDisk() async {
    while store.statistics.waitingBytes > Self.waitingBytes, !Task.isCancelled {
      try? await Task.sleep(for: .milliseconds(20))
    }
  }

  /// Waits until the disk writes of the files' blocks have completed or failed.
  func waitUntilWritten(_ files: [BlockFile]) async {
    let versions = Set(files.map(\.version))
    var isOffering: Bool {
      exchange.held.pendingOffers.withLock { !versions.isDisjoint(with: $0.keys) }
    }
    while isOffering || store.isWriting(anyOf: versions), !Task.isCancelled {
      store.scheduleWriter()
      try? await Task.sleep(for: .milliseconds(20))
    }
  }

  /// Loads a block, retrying with exponential backoff. Returns whether it succeeded.
  private func get(_ index: UInt32, of file: BlockFile) async -> Bool {
    var attempt = 0
    while attempt < Self.attempts {
      let result = await withCheckedContinuation { continuation in
        reader.load([index], of: file, isDemand: false) { continuation.resume(returning: $1) }
      }
      switch result {
      case .success: return true
      case .failure(.versionGone): return false
      case .failure(.unavailable): break
      }
      // A job outlasts a restart or failover of the MDS, so attempts during one do not count.
      if (registrationAge() ?? .zero) < Self.startupTime { attempt = 0 }
      await waitForMDS()
      do { try await Task.sleep(for: .milliseconds(200 << attempt)) } catch { return false }
      attempt += 1
    }
    return false
  }

  private func waitForMDS() async {
    while registrationAge() == nil, !Task.isCancelled {
      try? await Task.sleep(for: .milliseconds(200))
    }
  }

  /// Returns the number of bytes of a file that are in the disk cache.
  func heldBytes(_ file: BlockFile) -> Int {
    (0..<file.blockCount).reduce(0) { sum, index in
      store.contains(BlockKey(version: file.version, index: index))
        ? sum + size(index, of: file) : sum
    }
  }

  // MARK: Checking

  private func check(
    _ keys: some Sequence<BlockKey>, done: @escaping @Sendable (Int) -> Void
  ) async -> Outcome {
    var outcome = Outcome()
    for key in keys {
      if Task.isCancelled { break }
      // Verify one block at a time, so that client reads are not delayed.
      let finding = try? await threads.runIfActive {
        exchange.held.verify(key, with: exchange.verifier)
      }
      guard finding != .unverifiable else {
        return Outcome(failure: "this peer lacks the MDS's key; run 'p2pnfs undrain' first")
      }
      if finding == .corrupt { outcome.blocksCorrupt += 1 }
      if case .good(let bytes) = finding { done(bytes) }
    }
    return outcome
  }
}

/// Limits the rate at which a job fetches blocks.
final class JobThrottle: Sendable {
  /// The rate limit, or nil for no limit.
  let bytesPerSecond: Int?
  private let next = Mutex(Instant.zero)

  init(bytesPerSecond: Int?) { self.bytesPerSecond = bytesPerSecond }

  /// Waits until `byteCount` more bytes may be fetched.
  func wait(for byteCount: Int) async {
    guard let bytesPerSecond, bytesPerSecond > 0 else { return }
    let now = MonotonicClock.now()
    let start = next.withLock { next in
      let start = max(next, now)
      next = start + .seconds(Double(byteCount) / Double(bytesPerSecond))
      return start
    }
    if start > now { try? await Task.sleep(for: start - now) }
  }
}
