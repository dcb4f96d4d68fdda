import AdminAPI
import Support

/// The MDS's table of jobs. It tracks what each peer has been sent and how far the peer has got.
///
///     listing → sent (in parts, as the peer progresses) → running → done | failed | cancelled
///        └ unresponsive, until it reports                   └ lost, until it reports
///
/// A peer that restarts is sent the job again from the beginning. Repeating finished work is cheap.
struct JobTable: Sendable {
  /// The maximum number of jobs in the table. When it is full, the oldest finished job is evicted.
  static let jobLimit = 64
  /// The maximum number of files in a job.
  static let fileLimit = 100_000
  /// The maximum number of files in one reply to a peer, and their maximum encoded size. The whole
  /// reply is limited to 64 KiB.
  static let partFiles = 500
  static let partBytes = 48_000
  /// A peer gets no further files while it has this many left. They last until its next report.
  private static let backlogFiles = 2000
  /// The encoded size of a file entry, excluding its filehandle.
  private static let numberBytes = 80

  /// A peer's name and address, and whether it has stopped reporting.
  public typealias Known = (name: String, address: String, isUnresponsive: Bool)

  /// The reason why a job is rejected.
  enum Refusal: Error, Hashable, Sendable {
    case tooManyJobs
    case nobody
  }

  struct Job: Sendable {
    var id: String
    var action: JobAction
    var paths: [String]
    /// Empty if the job ended before the MDS started.
    var files: [JobFile]
    var fileCount: Int
    /// The filehandles of `files` if the action is `warm`.
    var warmed: Set<String>
    var totalBytes: Int
    var bytesPerSecond: Int?
    var issued: Instant
    var isCancelled = false
    /// The progress of each target peer, or nil if the peer has not reported on this job yet.
    var peers: [MemberID: JobProgress?]
    /// The target peers as they were when the job was issued.
    var known: [MemberID: Known]
    /// Counts the changes that must be stored. A running peer's counters are not among them,
    /// because the peer reports them again.
    var revision = 0
    var copies: Int?
    var skipped: JobDocument.Skipped?

    /// Whether the job has ended on every peer.
    var hasEnded: Bool { peers.values.allSatisfy { $0?.hasEnded ?? false } }
  }

  private(set) var jobs: [Job] = []
  /// The jobs whose files are still being listed. They are neither stored nor sent to peers.
  private var listing: [Job] = []

  /// Creates an empty table.
  init() {}

  /// Adds a job for the given peers, which get it after `finishListing`.
  /// - Parameters:
  ///   - id: a job ID that is unique in the cluster.
  ///   - paths: the paths as the operator specified them, for display only.
  ///   - peer: looks up a peer. A job that waits only for unresponsive peers can be evicted.
  mutating func issue(
    id: String, _ action: JobAction, paths: [String] = [], to peers: some Collection<MemberID>,
    bytesPerSecond: Int? = nil, copies: Int? = nil, now: Instant,
    peer: (MemberID) -> Known? = { _ in ("?", "?", false) }
  ) throws(Refusal) {
    guard !peers.isEmpty else { throw .nobody }
    if jobs.count + listing.count >= Self.jobLimit {
      let ended = jobs.firstIndex(where: \.hasEnded)
      let lost = jobs.firstIndex { job in
        job.peers.allSatisfy { $1?.hasEnded ?? false || peer($0)?.isUnresponsive ?? true }
      }
      guard let oldest = ended ?? lost else { throw .tooManyJobs }
      jobs.remove(at: oldest)
    }
    listing.append(
      Job(
        id: id, action: action, paths: paths, files: [], fileCount: 0, warmed: [], totalBytes: 0,
        bytesPerSecond: bytesPerSecond, issued: now,
        peers: Dictionary(peers.map { ($0, nil) }) { first, _ in first },
        known: Dictionary(peers.map { ($0, peer($0) ?? ("?", "?", true)) }) { first, _ in first },
        copies: copies))
  }

  func isListing(_ id: String) -> Bool { listing.contains { $0.id == id } }

  /// Removes a job whose files are being listed, and returns it.
  @discardableResult
  mutating func removeListing(_ id: String) -> Job? {
    listing.firstIndex { $0.id == id }.map { listing.remove(at: $0) }
  }

  /// Gives a job its files, unless it has been cancelled meanwhile. Peers then get it.
  mutating func finishListing(_ id: String, files: [JobFile], skipped: JobDocument.Skipped?) {
    guard var job = removeListing(id) else { return }
    (job.files, job.fileCount, job.skipped) = (files, files.count, skipped)
    job.warmed = job.action.mayFetch ? Set(files.map(\.handle)) : []
    job.totalBytes = files.reduce(0) { $0.addingReportingOverflow(Int(clamping: $1.size)).0 }
    jobs.append(job)
  }

  /// Ends a job whose files could not be listed.
  mutating func failListing(_ id: String, reason: String) {
    guard var job = removeListing(id) else { return }
    var ended = JobProgress(id: id)
    (ended.state, ended.reason) = (.failed, reason)
    job.peers = job.peers.mapValues { _ in ended }
    jobs.append(job)
  }

  /// Reassigns the unfinished jobs of a departed member to the member that now has its address. A
  /// node gets a new member ID when it is reinstalled or its cache is replaced.
  /// - Parameters:
  ///   - isGone: whether a member has been forgotten.
  ///   - reporting: the members that are reporting, by address.
  mutating func handOver(
    isGone: (MemberID) -> Bool, reporting: @autoclosure () -> [String: MemberID]
  ) {
    lazy var reporting = reporting()
    for index in jobs.indices {
      for (previous, progress) in jobs[index].peers
      where !(progress?.hasEnded ?? false) && isGone(previous) {
        guard let known = jobs[index].known[previous], let peer = reporting[known.address] else {
          continue
        }
        jobs[index].peers.removeValue(forKey: previous)
        jobs[index].revision += 1
        guard jobs[index].known[peer] == nil else { continue }
        jobs[index].peers.updateValue(nil, forKey: peer)
        jobs[index].known[peer] = known
      }
    }
  }

  /// Whether a peer has an unfinished job to warm the file with this base64 filehandle.
  func isWarming(_ handle: String, at peer: MemberID) -> Bool {
    jobs.contains { job in
      guard !job.isCancelled, let progress = job.peers[peer] else { return false }
      return progress?.hasEnded != true && job.warmed.contains(handle)
    }
  }

  /// Cancels the remainder of a job.
  /// - Returns: whether an unfinished job with this ID exists.
  mutating func cancel(_ id: String) -> Bool {
    finishListing(id, files: [], skipped: nil)
    guard let index = jobs.firstIndex(where: { $0.id == id }), !jobs[index].hasEnded else {
      return false
    }
    jobs[index].isCancelled = true
    jobs[index].revision += 1
    // Peers that have not received the job yet never will.
    for (peer, progress) in jobs[index].peers where progress == nil {
      var ended = JobProgress(id: id)
      ended.state = .cancelled
      jobs[index].peers[peer] = .some(ended)
    }
    return true
  }

  /// Records a peer's progress.
  /// - Returns: the job parts to send to the peer.
  mutating func reported(
    _ progress: [JobProgress], by peer: MemberID
  ) -> [JobPart] {
    // Cancel jobs that are not in the table, because the operator cannot see or cancel them.
    let known = Set(jobs.map(\.id))
    var parts = progress.filter { !$0.hasEnded && !known.contains($0.id) }.map { unknown in
      JobPart(
        id: unknown.id, action: .warm, firstFile: 0, files: [], fileCount: 0, totalBytes: 0,
        bytesPerSecond: nil, isCancelled: true)
    }
    var (remainingFiles, remainingBytes) = (Self.partFiles, Self.partBytes)
    // A peer runs missed jobs one at a time, so that the later of an evict and a warm wins.
    var (isBusy, isCatchingUp) = (false, false)
    for index in jobs.indices {
      guard let known = jobs[index].peers[peer] else { continue }
      let job = jobs[index]
      let said = progress.first { $0.id == job.id }
      if let said { jobs[index].peers[peer] = .some(said) }
      if let said, said.state != known?.state { jobs[index].revision += 1 }
      // A peer stops reporting a job some time after it has ended.
      if (said ?? known)?.hasEnded ?? false { continue }
      if job.action.takesFiles {
        let hasMissed = job.known[peer]?.isUnresponsive ?? false
        if said == nil, isCatchingUp || hasMissed && isBusy { continue }
        isBusy = true
        isCatchingUp = isCatchingUp || hasMissed
      }
      let first = min(max(0, said?.filesKnown ?? 0), job.files.count)
      let isBehind = first - (said?.filesDone ?? 0) < Self.backlogFiles
      let files = (isBehind ? job.files[first...].prefix(remainingFiles) : []).prefix { file in
        remainingBytes -= file.handle.utf8.count + Self.numberBytes
        remainingBytes -= file.directory.map { $0.utf8.count + 16 } ?? 0
        return remainingBytes >= 0
      }
      guard said == nil || !files.isEmpty || job.isCancelled else { continue }
      remainingFiles -= files.count
      parts.append(
        JobPart(
          id: job.id, action: job.action, firstFile: first, files: Array(files),
          fileCount: job.fileCount, totalBytes: job.totalBytes,
          bytesPerSecond: job.bytesPerSecond, copies: job.copies, isCancelled: job.isCancelled))
    }
    return parts
  }

  /// Returns all jobs, newest first.
  /// - Parameter peer: looks up a peer; returns nil if the peer has been forgotten.
  func documents(now: Instant, peer: (MemberID) -> Known?) -> [JobDocument] {
    (jobs + listing).reversed().map { job in
      var peers = job.peers.map { id, progress in
        let known = peer(id)
        let (name, address, _) = known ?? job.known[id] ?? ("?", "?", true)
        let isMissing = (known?.isUnresponsive ?? true) && !(progress?.hasEnded ?? false)
        return JobDocument.Peer(
          name: name, address: address,
          state: isMissing
            ? (progress == nil ? "unresponsive" : "lost") : progress?.state.rawValue ?? "waiting",
          filesDone: progress?.filesDone ?? 0, bytesDone: progress?.bytesDone ?? 0,
          filesFailed: progress?.filesFailed ?? 0, blocksCorrupt: progress?.blocksCorrupt ?? 0,
          reason: progress?.reason)
      }
      peers.sort { ($0.name, $0.address) < ($1.name, $1.address) }
      return JobDocument(
        id: job.id, action: job.action, paths: job.paths, fileCount: job.fileCount,
        totalBytes: job.totalBytes, ageSeconds: Int((now - job.issued) / .seconds(1)),
        peers: peers, copies: job.copies, skipped: job.skipped)
    }
  }
}

extension JobTable {
  /// A job as it is stored, without its files.
  struct Record: Codable, Sendable {
    struct Peer: Codable, Sendable {
      var id: MemberID
      var name: String
      var address: String
      var wasUnresponsive: Bool
      var progress: JobProgress?
    }

    var id: String
    var action: JobAction
    var paths: [String]
    var fileCount: Int
    var totalBytes: Int
    var bytesPerSecond: Int?
    /// Seconds since 1970.
    var issuedAt: UInt32
    var copies: Int?
    var skipped: JobDocument.Skipped?
    var isCancelled: Bool
    var peers: [Peer]

    /// - Parameter clockStart: the time since 1970 at which the table's clock was zero.
    init(_ job: Job, clockStart: Duration) {
      id = job.id
      action = job.action
      paths = job.paths
      fileCount = job.fileCount
      totalBytes = job.totalBytes
      bytesPerSecond = job.bytesPerSecond
      isCancelled = job.isCancelled
      copies = job.copies
      skipped = job.skipped
      issuedAt = UInt32(clamping: (clockStart + job.issued.sinceOrigin).components.seconds)
      peers = job.peers.map { member, progress in
        let known: Known = job.known[member] ?? ("?", "?", true)
        return Peer(
          id: member, name: known.name, address: known.address,
          wasUnresponsive: known.isUnresponsive, progress: progress)
      }
    }
  }

  /// Adds a job of an earlier run.
  /// - Returns: false if the job still needs its files and some are missing.
  mutating func restore(_ record: Record, files: [JobFile], clockStart: Duration) -> Bool {
    var job = Job(
      id: record.id, action: record.action, paths: record.paths, files: files,
      fileCount: record.fileCount, warmed: record.action.mayFetch ? Set(files.map(\.handle)) : [],
      totalBytes: record.totalBytes, bytesPerSecond: record.bytesPerSecond,
      issued: Instant(sinceOrigin: min(.zero, .seconds(record.issuedAt) - clockStart)),
      isCancelled: record.isCancelled, peers: [:], known: [:], copies: record.copies,
      skipped: record.skipped)
    for peer in record.peers {
      job.peers.updateValue(peer.progress, forKey: peer.id)
      job.known[peer.id] = (peer.name, peer.address, peer.wasUnresponsive)
    }
    guard job.hasEnded || job.isCancelled || files.count == job.fileCount else { return false }
    jobs.append(job)
    return true
  }

  /// The table sizes, for the gauges described in docs/internals/code.md.
  var tableSizes: [TableSize] {
    [TableSize("jobs", jobs.count + listing.count)]
  }
}

extension JobAction {
  /// Whether peers fetch blocks for this action. `pin` does so for small files.
  var mayFetch: Bool { self == .warm || self == .pin }
}
