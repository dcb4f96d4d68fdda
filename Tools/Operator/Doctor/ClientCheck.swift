/// Checks the settings of the kernel's NFS client that matter when it reads from peers.
public enum ClientCheck {
  /// Host names that installers and images use when none is set.
  private static let defaultNames: Set<String> = [
    "", "(none)", "localhost", "localhost.localdomain", "localhost6", "debian", "ubuntu",
    "ubuntu-server", "fedora", "archlinux", "alpine", "linux", "raspberrypi", "nixos", "unassigned",
    "unassigned-hostname", "unknown", "buildroot", "live",
  ]
  /// The highest timeout, in seconds, that is not reported. The shipped setting gives 10.
  private static let timeoutLimitSeconds = 30

  /// Checks the client's identity and its timeout for data servers.
  public static func findings(_ machine: Machine) -> [Finding] {
    [identity(machine), dataServerTimeout(machine)]
  }

  /// Linux derives its NFSv4 client ID from the host name, unless a unique ID is set.
  static func identity(_ machine: Machine) -> Finding {
    let name = machine.line("/proc/sys/kernel/hostname") ?? ""
    let identifiers = [
      machine.line("/sys/module/nfs/parameters/nfs4_unique_id"),
      machine.line("/sys/fs/nfs/net/nfs_client/identifier"),
      ModprobeConfiguration(machine).option("nfs4_unique_id", of: "nfs"),
    ]
    if identifiers.contains(where: { $0 != nil && $0 != "(null)" }) {
      return Finding(.good, "the NFS client has a unique ID in addition to its host name")
    }
    guard defaultNames.contains(name.lowercased()) else {
      return Finding(.good, "the NFS client identifies itself by the host name \(name)")
    }
    return Finding(
      .advice,
      "the host name '\(name)' is a default; NFS clients with the same name cancel each other's "
        + "opens and locks",
      remedy: "hostnamectl set-hostname UNIQUE-NAME, then mount again")
  }

  static func dataServerTimeout(_ machine: Machine) -> Finding {
    let module = KernelCheck.layoutModule
    let modprobe = ModprobeConfiguration(machine)
    let parameters = "/sys/module/\(module)/parameters"
    // The values of a loaded module count, because modprobe.d applies only when it is loaded.
    func value(_ name: String) -> Int? {
      let text = machine.line("\(parameters)/\(name)") ?? modprobe.option(name, of: module)
      return text.flatMap { UInt16($0) }.map { Int($0) }
    }
    let (timeo, retrans) = (value("dataserver_timeo") ?? 600, value("dataserver_retrans") ?? 5)
    let seconds = timeo * (retrans + 1) / 10
    let setting = "dataserver_timeo=\(timeo) dataserver_retrans=\(retrans)"
    guard seconds > timeoutLimitSeconds else {
      return Finding(.good, "\(setting): a session with a dead peer ends after \(seconds) s")
    }
    return Finding(
      .advice,
      "\(setting): after a peer has died, unmounting or an MDS restart blocks this client for "
        + "about \((2 * seconds + 30) / 60) minutes",
      remedy: "echo 'options \(module) dataserver_timeo=50 dataserver_retrans=1' "
        + ">/etc/modprobe.d/p2pnfs.conf; if the module is loaded, also write both values to "
        + "\(parameters)/ and mount again")
  }
}

extension Machine {
  /// The first line of a file; nil if it is empty or cannot be read.
  func line(_ path: String) -> String? {
    read(path)?.split(separator: "\n").first.map(String.init)
  }
}
