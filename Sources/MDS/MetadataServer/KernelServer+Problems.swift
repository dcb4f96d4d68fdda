import Settings
import Telemetry

extension Problem.Kind {
  static let kernelServerStopped = Self(
    "kernel_server_stopped",
    summary: "this MDS is a read-only trial, and the kernel's NFS server is not running",
    remedy: "run 'p2pnfs init --take-over' to serve its clients, or 'systemctl start nfs-server'")
  static let kernelServerEnabled = Self(
    "kernel_server_enabled",
    summary: "nfs-server is enabled, and could take port 2049 while the MDS is stopped",
    remedy: "run 'systemctl disable --now nfs-server', and correct what has enabled it")
  static let trialOutdated = Self(
    "trial_outdated", summary: "this trial cannot follow the exports of the kernel's NFS server",
    remedy: "run 'p2pnfs init --force' after each change of /etc/exports")
  static let kernelServerDelayed = Self(
    "kernel_server_delayed",
    summary: "the kernel's NFS server exports the same files, and this MDS can delay its writers",
    remedy: "stop nfs-server, or set 'trial: true' and restart; 'trial: false' accepts the delays")
}

extension KernelServer {
  /// The number of seconds between two checks, except in a trial.
  static let checkSeconds: Int64 = 5

  /// Reports where the settings do not suit the state of the kernel's server. Blocks on the disk.
  /// - Parameter follow: applies that server's exports to a trial.
  static func check(
    against settings: MetadataServerSettings, _ problems: ProblemTracker,
    follow: (KernelServer) throws -> Void
  ) {
    if settings.replacesKernelServer, isEnabled("p2pnfs-mds"), isEnabled("nfs-server"),
      KernelServer() == nil
    {
      problems.report(
        Problem(.kernelServerEnabled, subject: "nfs-server.service"), for: Problem.recurrence)
    }
    guard settings.trial != false else { return }
    let kernel = KernelServer()
    if settings.isTrial {
      guard let kernel else {
        return problems.report(Problem(.kernelServerStopped, subject: "port 2049"))
      }
      problems.resolve(.kernelServerStopped)
      do {
        guard kernel.table != nil else { throw StartError("cannot read that table") }
        // The table is emptied while that server stops, which must not count as removed exports.
        if KernelServer() != nil { try follow(kernel) }
      } catch {
        problems.report(
          Problem(.trialOutdated, subject: "/var/lib/nfs/etab", detail: "\(error)"),
          for: Problem.recurrence)
      }
    } else if let export = settings.exports.first(where: {
      $0.filer == nil && kernel?.shares($0.path) == true
    }) {
      problems.report(Problem(.kernelServerDelayed, subject: export.path))
    } else {
      problems.resolve(.kernelServerDelayed)
    }
  }
}
