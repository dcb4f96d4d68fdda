import AdminAPI
import AdminServer
import Linux
import Support

/// Checks the request for a job, enters the job in the `JobTable`, and lists its files.
struct JobIssuer: Sendable {
  static let tooManyFiles = AdminRefusal.conflict(
    "more than \(JobTable.fileLimit) files selected; start one job per directory")

  let cluster: MetadataCluster

  /// How long after startup a job for all peers is delayed, because peers reconnect one by one.
  private static let returnTime = Duration.seconds(5)

  /// How long the request for `warm` waits for its files to be listed.
  private static let listingWait = Duration.seconds(10)

  /// - Returns: the ID of the new job.
  func issue(_ request: JobRequest) async throws(AdminRefusal) -> String {
    guard request.peers != [] else { throw .emptyPeerList }
    try await cluster.documents.load(cluster)
    if request.peers == nil, cluster.now.sinceOrigin < Self.returnTime {
      try? await Task.sleep(for: Self.returnTime - cluster.now.sinceOrigin)
    }
    let now = cluster.now
    let (peers, unknown) = cluster.state.withLock { state in
      state.handOverJobs(now: now)
      return state.reports.peers(named: request.peers ?? [], includingUnresponsive: true, now: now)
    }
    guard unknown.isEmpty else {
      throw .absent("no peer matches \(unknown.joined(separator: ", ")); see 'p2pnfs peers'")
    }
    guard !peers.isEmpty else { throw .conflict("no peers are reporting to this MDS") }
    // The job keeps these for display, so a list appears only with its length.
    let listedCount = request.listedPaths?.count ?? 0
    guard request.allPaths.count <= JobTable.fileLimit else { throw Self.tooManyFiles }
    let paths = (request.paths ?? []) + (listedCount > 0 ? ["(\(listedCount) listed)"] : [])
    guard paths.isEmpty != request.action.takesFiles else {
      throw .invalid(
        request.action.takesFiles
          ? "\(request.action.rawValue) requires paths"
          : "\(request.action.rawValue) takes no paths")
    }
    if let rate = request.bytesPerSecond, rate < 1 {
      throw .invalid("bytes_per_second must be greater than 0")
    }
    if let copies = request.copies, copies < 1 || request.action != .warm || request.peers != nil {
      throw .invalid("copies must be at least 1, and is only for warming all peers")
    }
    if let copies = request.copies, copies > peers.count {
      throw .invalid("\(copies) copies need as many peers, but only \(peers.count) are reporting")
    }
    let id = String(UInt64.random(in: 0x1000_0000...0xffff_ffff), radix: 16)
    do throws(JobTable.Refusal) {
      try cluster.state.withLock { state throws(JobTable.Refusal) in
        let reports = state.reports
        try state.jobs.issue(
          id: id, request.action, paths: paths, to: peers,
          bytesPerSecond: request.bytesPerSecond, copies: request.copies, now: now,
          peer: { reports.name(of: $0, now: now) })
      }
    } catch {
      switch error {
      case .tooManyJobs:
        throw .conflict("\(JobTable.jobLimit) jobs are still running; wait or cancel one")
      case .nobody: throw .conflict("no peers are reporting to this MDS")
      }
    }
    try await list(request, as: id)
    return id
  }

  /// Lists a job's files. For `warm` it waits only up to `listingWait`. Other jobs must not be
  /// overtaken by the operator's next one, as `pin` by `unpin`.
  /// - Throws: an error within that time, which also removes the job. A later one fails it.
  private func list(_ request: JobRequest, as id: String) async throws(AdminRefusal) {
    let (outcomes, sink) = AsyncStream.makeStream(of: AdminRefusal?.self)
    let isAwaited = TableLock(true)
    @Sendable func endWait() -> Bool { isAwaited.withLock { exchange(&$0, with: false) } }
    let timer = Task {
      try await Task.sleep(for: Self.listingWait)
      if request.action == .warm, endWait() { sink.yield(nil) }
    }
    defer { timer.cancel() }
    Task {
      do throws(AdminRefusal) {
        let found = try await files(of: request) {
          !cluster.state.withLock { $0.jobs.isListing(id) }
        }
        cluster.state.withLock {
          $0.jobs.finishListing(id, files: found.files, skipped: found.skipped)
        }
        sink.yield(nil)
      } catch  where endWait() {
        cluster.state.withLock { _ = $0.jobs.removeListing(id) }
        sink.yield(error)
      } catch {
        cluster.state.withLock { $0.jobs.failListing(id, reason: error.reason) }
      }
      try? await cluster.documents.save(cluster)
    }
    if case let refusal?? = await outcomes.first(where: { _ in true }) { throw refusal }
  }

  /// Returns the files of a job.
  ///
  /// For `warm` and `pin`, this method waits two seconds and lists the files again if any has just
  /// been written, because peers cannot fetch a file until that long after its last change. For
  /// `warm` it does the same, for up to a minute, if a file may be mapped on its filer.
  private func files(of request: JobRequest, isCancelled: @escaping @Sendable () -> Bool)
    async throws(AdminRefusal) -> FileSelection
  {
    let serveRules = cluster.service.serveRules
    func list() async throws(AdminRefusal) -> FileSelection {
      try await cluster.threads.run(for: request.allPaths) { () throws(AdminRefusal) in
        try FileSelection(request, under: serveRules, isCancelled: isCancelled)
      }
      .get()
    }
    var found = try await list()
    if request.action.mayFetch, found.hasUnsettled {
      try? await Task.sleep(for: .nanoseconds(SettlingClock.settlingNanoseconds))
      found = try await list()
    }
    guard found.timeUntilLasting > .zero else { return found }
    // The filer's clock is read from a coarser one than that of this timer.
    try? await Task.sleep(for: found.timeUntilLasting + .milliseconds(100))
    return try await list()
  }
}
