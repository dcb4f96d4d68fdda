import AdminAPI
import ClusterWire
import FoundationEssentials
import Logging
import NFSv4
import NIOCore
import Support
import Telemetry

/// Runs the jobs that arrive in the MDS's replies to peer reports, and tracks their progress.
///
///     job part ─▶ file queue ─▶ JobWorker, one window at a time ─▶ done | failed | cancelled
package actor JobRunner {
  /// The maximum number of jobs that are tracked. At the limit, the oldest finished job is dropped.
  static let limit = 64

  private struct Job {
    var action: JobAction
    var progress: JobProgress
    /// The bytes of file data processed.
    let bytes = Counter()
    /// The part of `bytes` that was evicted again before the job ended.
    var lostBytes = 0
    /// The files that were fetched successfully, each as itself or as its bundle.
    var warmed: [(object: BlockFile, fileBytes: Int)] = []
    var fileCount: Int
    var files: AsyncStream<JobFile>.Continuation
    var task: Task<Void, Never>?
  }

  private let worker: JobWorker
  private let perform: @Sendable (AdminAction) -> AdminOutcome
  private let geometry: BlockGeometry
  private let logger: Logger
  private var jobs: [String: Job] = [:]
  /// The job IDs in order of arrival.
  private var names: [String] = []

  /// - Parameter perform: drains the peer, or switches it on or off.
  package init(
    worker: JobWorker, perform: @escaping @Sendable (AdminAction) -> AdminOutcome,
    geometry: BlockGeometry,
    logger: Logger
  ) {
    self.worker = worker
    self.perform = perform
    self.geometry = geometry
    self.logger = logger
  }

  /// The progress of all tracked jobs.
  package var progress: [JobProgress] {
    names.compactMap { name in
      guard let job = jobs[name] else { return nil }
      var progress = job.progress
      progress.bytesDone = max(0, Int(clamping: job.bytes.value) - job.lostBytes)
      return progress
    }
  }

  /// Starts, continues or cancels jobs according to the parts in a reply from the MDS.
  package func take(_ parts: [JobPart]) {
    for part in parts {
      if jobs[part.id] == nil { begin(part) }
      guard let job = jobs[part.id], job.progress.state == .running else { continue }
      if part.isCancelled {
        job.task?.cancel()
        job.files.finish()
        continue
      }
      // Ignore a part that is not the next one, so that no file is processed twice.
      guard part.firstFile == job.progress.filesKnown else { continue }
      for file in part.files { job.files.yield(file) }
      jobs[part.id]?.progress.filesKnown += part.files.count
      if part.firstFile + part.files.count >= job.fileCount { job.files.finish() }
    }
  }

  /// Cancels all jobs because the peer is shutting down.
  package func stop() {
    for job in jobs.values {
      job.task?.cancel()
      job.files.finish()
    }
  }

  private func begin(_ part: JobPart) {
    if names.count >= Self.limit {
      guard let ended = names.firstIndex(where: { jobs[$0]?.progress.state != .running }) else {
        return
      }
      jobs[names.remove(at: ended)] = nil
    }
    let (files, continuation) = AsyncStream.makeStream(of: JobFile.self)
    names.append(part.id)
    jobs[part.id] = Job(
      action: part.action, progress: JobProgress(id: part.id), fileCount: part.fileCount,
      files: continuation)
    logger.notice(
      "starting a job from the MDS",
      metadata: ["action": "\(part.action.rawValue)", "files": "\(part.fileCount)"])
    guard part.action.takesFiles else { return switchService(part) }
    let pace = JobThrottle(bytesPerSecond: part.bytesPerSecond)
    guard let bytes = jobs[part.id]?.bytes else { return }
    var worker = worker
    worker.copies = part.copies
    jobs[part.id]?.task = Task { [worker] in
      await run(part.id, part.action, files, pace, bytes, by: worker)
    }
  }

  private func switchService(_ part: JobPart) {
    let action: AdminAction =
      switch part.action {
      case .drain: .drain
      case .drainPersistent: .drainPersistent
      default: .undrain
      }
    switch perform(action) {
    case .done: jobs[part.id]?.progress.state = .done
    case .refused(let reason): fail(part.id, reason)
    case .unknown: fail(part.id, "this peer does not support the action")
    }
  }

  private func fail(_ id: String, _ reason: String) {
    jobs[id]?.progress.state = .failed
    jobs[id]?.progress.reason = reason
  }

  // MARK: Files

  private func run(
    _ id: String, _ action: JobAction, _ files: AsyncStream<JobFile>, _ pace: JobThrottle,
    _ bytes: Counter, by worker: JobWorker
  ) async {
    let evicted = worker.store.statistics.evicted
    var packs: Set<UInt64> = []
    await withTaskGroup(of: Int.self) { group in
      var taken = 0
      for await entry in files {
        if Task.isCancelled { break }
        guard let file = file(entry) else {
          finished(id, JobWorker.Outcome(failure: "invalid filehandle"))
          continue
        }
        if entry.size == 0, action != .warm {
          // Packs are found by scanning the cache, so all of them are handled together.
          packs.insert(entry.change)
          finished(id, JobWorker.Outcome())
          continue
        }
        let share = worker.share(of: file, for: action)
        let window = action == .warm ? worker.windowBytes : 0
        while taken + share > window, let left = await group.next() { taken -= left }
        taken += share
        let directory = entry.directory.flatMap(Self.handle)
        group.addTask {
          let outcome = await worker.perform(action, file, in: directory, pace: pace) {
            bytes.add($0)
          }
          await self.finished(id, outcome, warmed: action == .warm ? file : nil)
          return share
        }
      }
    }
    let corruptCount = await worker.perform(action, packs: packs) { bytes.add($0) }.blocksCorrupt
    jobs[id]?.progress.blocksCorrupt += corruptCount
    await worker.waitUntilWritten(jobs[id]?.warmed.map(\.object) ?? [])
    if !Task.isCancelled { failEvictedFiles(id, since: evicted, by: worker) }
    end(id, isCancelled: Task.isCancelled)
  }

  /// Marks warmed files as failed if they were evicted again before the job ended.
  /// - Parameter evicted: the cache's eviction count when the job started.
  private func failEvictedFiles(_ id: String, since evicted: UInt64, by worker: JobWorker) {
    for (object, fileBytes) in jobs[id]?.warmed ?? [] {
      let lost = min(fileBytes, worker.missingBytes(object))
      guard lost > 0 else { continue }
      jobs[id]?.lostBytes += lost
      jobs[id]?.progress.filesFailed += 1
      if jobs[id]?.progress.reason == nil {
        jobs[id]?.progress.reason = worker.reasonForLoss(since: evicted)
      }
    }
    jobs[id]?.warmed = []
  }

  private static func handle(_ base64: String) -> NfsFh4? {
    guard let bytes = Data(base64Encoded: base64), (1...NFS4.FHSIZE).contains(bytes.count) else {
      return nil
    }
    return NfsFh4(ByteBuffer(bytes: bytes))
  }

  private func file(_ entry: JobFile) -> BlockFile? {
    Self.handle(entry.handle).map {
      BlockFile(handle: $0, change: entry.change, size: entry.size, geometry: geometry)
    }
  }

  private func finished(
    _ id: String, _ outcome: JobWorker.Outcome, warmed file: BlockFile? = nil
  ) {
    jobs[id]?.progress.filesDone += 1
    jobs[id]?.progress.blocksCorrupt += outcome.blocksCorrupt
    guard let failure = outcome.failure else {
      if let file { jobs[id]?.warmed.append((outcome.bundle ?? file, Int(clamping: file.size))) }
      return
    }
    jobs[id]?.progress.filesFailed += 1
    if jobs[id]?.progress.reason == nil { jobs[id]?.progress.reason = failure }
  }

  private func end(_ id: String, isCancelled: Bool) {
    guard let progress = jobs[id]?.progress else { return }
    jobs[id]?.progress.state =
      isCancelled ? .cancelled : progress.filesFailed > 0 ? .failed : .done
  }
}
