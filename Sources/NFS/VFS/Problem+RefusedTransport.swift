import Telemetry

extension Problem.Kind {
  public static let transportRefused = Problem.Kind(
    .clientMountOptions, summary: "refused a request because of the export's 'xprtsec' option")
}

extension ProblemTracker {
  /// Reports that a request was refused because of the protection of its connection.
  /// - Parameter target: what the caller tried to use.
  public func reportTransport(of caller: Caller, using target: String) {
    logger.audit(.transportRefused, by: caller, object: target)
    let used = (caller.transport ?? .plain).rawValue
    report(
      Problem(
        .transportRefused, subject: "client \(caller.addressText)",
        detail: "\(target) does not accept xprtsec=\(used)"))
  }
}
