import NFSv4
import Telemetry
import VFS

/// Decides whether an export admits a caller, and reports why not. All back ends use it.
package struct Admission: Sendable {
  private let problems: ProblemTracker

  package init(problems: ProblemTracker) { self.problems = problems }

  /// - Throws: NFS4ERR_ACCESS if the export does not admit the caller's address, port or transport,
  ///   or NFS4ERR_WRONGSEC if it would admit the caller with another flavor. NFS4ERR_DELAY while
  ///   its entry is unknown, because a refusal would lose the writes that it has cached.
  package func check(_ caller: Caller, by export: ExportDefinition) throws(Nfsstat4) {
    if export.admits(caller) { return }
    if [.pending, .failed].contains(where: { export.hasLookup($0, for: caller) }) {
      throw .NFS4ERR_DELAY
    }
    // The lookup may have ended since the first check.
    if export.admits(caller) { return }
    if export.admits(caller.withAnyFlavor) { throw .NFS4ERR_WRONGSEC }
    try checkPort(of: caller, for: [export])
    try checkTransport(of: caller, for: [export], else: .NFS4ERR_ACCESS)
    throw .NFS4ERR_ACCESS
  }

  /// Reports a caller that one of these exports admits by its address but not by its transport.
  /// - Throws: `status` in that case.
  package func checkTransport(
    of caller: Caller, for exports: some Sequence<ExportDefinition>, else status: Nfsstat4
  ) throws(Nfsstat4) {
    let export = exports.first { $0.rule(for: caller)?.acceptsTransport(of: caller) == false }
    guard let export else { return }
    problems.reportTransport(of: caller, using: "export \(export.pseudo)")
    throw status
  }

  /// Reports a caller that one of these exports rejects only because of its source port.
  /// A caller whose address none of them admits is audited.
  /// - Throws: NFS4ERR_ACCESS if the port is the reason.
  package func checkPort(of caller: Caller, for exports: some Sequence<ExportDefinition>)
    throws(Nfsstat4)
  {
    if !exports.contains(where: { $0.isClientAllowed(caller.address) }) {
      let paths = exports.map { $0.pseudo }.joined(separator: ", ")
      problems.logger.audit(.hostRefused, by: caller, object: "export \(paths)")
    }
    guard !caller.isPrivileged, !caller.usesKerberos,
      let export = exports.first(where: { $0.rule(for: caller)?.isSecure == true })
    else { return }
    problems.reportUnprivileged(caller, using: "export \(export.pseudo)")
    throw .NFS4ERR_ACCESS
  }

  /// A mount cannot leave its peer, whose entry may have been narrowed since the referral.
  package func reportLimit(of caller: Caller, in export: ExportDefinition) {
    guard let peer = caller.relay?.address, peer != caller.address else { return }
    let own = export.rule(at: caller.address, through: nil, caller.flavor)
    guard export.rule(for: caller) != own else { return }
    problems.report(
      Problem(
        .mountLimited, subject: "\(export.pseudo) on \(caller.addressText)"),
      for: .seconds(600))
  }
}

extension Problem.Kind {
  static let mountLimited = Problem.Kind(
    "mount_limited", summary: "a client has fewer rights than its entry, because it mounts a peer",
    remedy: "give that peer's address the same options in 'clients', or mount the export again")
}
