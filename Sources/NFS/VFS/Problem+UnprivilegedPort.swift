import Telemetry

extension Problem.Kind {
  public static let unprivilegedPort = Problem.Kind(
    .clientMountOptions,
    summary: "refused a request from a source port above 1023 because of the 'secure' option")
}

extension ProblemTracker {
  /// Reports that a request was refused because of its source port.
  /// - Parameter target: what the caller tried to use.
  public func reportUnprivileged(_ caller: Caller, using target: String) {
    logger.audit(.portRefused, by: caller, object: target)
    report(
      Problem(
        .unprivilegedPort, subject: "client \(caller.addressText)", detail: target))
  }
}
