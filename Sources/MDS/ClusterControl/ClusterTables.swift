import AdminAPI
import Support

/// The tables of `MetadataCluster`, which share one lock.
package struct ClusterTables: Sendable {
  package var reports: PeerReportTable
  var jobs = JobTable()
  var policies = PolicyRollout()
  var reads = ReadTable()
  var decisions = DecisionTable()
  /// Until the stored jobs are loaded, peers' jobs must not be cancelled as unknown.
  var hasLoadedJobs = false
  /// Until this time, a peer keeps its jobs even if it has not reported since the MDS started.
  var awaitsPeersUntil = Instant.zero

  mutating func restore(_ stored: JobTable, now: Instant) {
    jobs = stored
    hasLoadedJobs = true
    if !stored.jobs.isEmpty { awaitsPeersUntil = now + reports.silence }
  }

  /// Whether a peer has an unfinished job to warm a file; nil if that is not known yet.
  func isWarming(_ handle: String, at peer: MemberID) -> Bool? {
    hasLoadedJobs ? jobs.isWarming(handle, at: peer) : nil
  }

  /// Records a peer's progress and returns the jobs and the policy that it must be sent.
  /// - Parameter isKnown: whether the peer is in `reports`.
  mutating func reply(
    to report: PeerReport, by member: MemberID, isKnown: Bool, now: Instant
  ) -> ReportReply {
    let isRecording = reads.isWanted(now: now)
    let parts = isKnown && hasLoadedJobs ? jobs.reported(report.jobs, by: member) : []
    var interval = reports.intervalSeconds / (isRecording ? 2 : 1)
    if parts.contains(where: { !$0.isCancelled && $0.firstFile + $0.files.count < $0.fileCount }) {
      interval = min(interval, reports.partIntervalSeconds)
    } else if !parts.isEmpty || report.jobs.contains(where: { !$0.hasEnded }) {
      interval = min(interval, reports.jobIntervalSeconds)
    }
    var reply = ReportReply(
      intervalSeconds: interval,
      jobs: parts, policy: policies.update(for: member, running: report.policy),
      wantsReads: isRecording ? true : nil)
    reply.protocolVersion = reports.protocolVersion
    reply.culprits = reports.culprits(for: member)
    return reply
  }

  /// Reassigns the jobs of departed peers to the peers that replaced them.
  mutating func handOverJobs(now: Instant) {
    reports.forgetUnresponsive(now: now)
    guard now >= awaitsPeersUntil else { return }
    let reports = reports
    jobs.handOver(
      isGone: { reports.name(of: $0, now: now) == nil }, reporting: reports.reporting(now: now))
  }
}
