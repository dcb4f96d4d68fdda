/// The peer's copy of the system's keytab, which `p2pnfs-keytab.path` keeps current.
enum MachineKeytab {
  static let path = "/etc/p2pnfs/machine.keytab"

  /// Lines for the drop-in of the peer's service; none without a copy. `kerberos.keytab` takes
  /// precedence over the variable.
  static var dropIn: String {
    guard LocalHost.exists(path) else { return "" }
    return """
      [Service]
      Environment=KRB5_KTNAME=\(path)

      [Unit]
      Wants=p2pnfs-keytab.path p2pnfs-keytab.service

      """
  }

  /// Makes the first copy.
  static func install() async throws {
    guard ServiceUnit.peer.isAvailable, !LocalHost.exists(path) else { return }
    try await ServiceUnit.systemctl("start", "p2pnfs-keytab.service")
    LocalHost.report("Gave the peer this machine's Kerberos key in \(path), which is kept current")
    // The NFS client's daemon is not running if the machine has joined the domain since its boot.
    if MountEntry.hasHelper { _ = try await LocalHost.run("systemctl", ["start", "rpc-gssd"]) }
  }
}
