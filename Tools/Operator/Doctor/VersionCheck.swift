/// Finds what would mount the MDS's host with NFSv3 or 4.0, now or later. That works with the
/// kernel's server during a trial, and fails after the takeover.
public enum VersionCheck {
  /// Options that select an older version, or that exist only for NFSv3.
  private static let oldOptions = [
    "vers=2", "vers=3", "vers=4.0", "nfsvers=2", "nfsvers=3", "nfsvers=4.0", "v2", "v3", "v4.0",
    "minorversion=0", "udp", "proto=udp", "proto=udp6", "mountproto", "mountport", "mountvers",
  ]

  /// - Parameter isServer: whether a name or an address is that of the MDS's host.
  public static func findings(_ machine: Machine, isServer: (String) -> Bool) -> [Finding] {
    var findings: [Finding] = []
    func add(_ place: String, _ cause: String, _ remedy: String) {
      findings.append(
        Finding(.advice, "\(place) \(cause), which p2pnfs does not serve", remedy: remedy))
    }
    /// Checks a source of the form HOST:/PATH, and returns whether its host is the server.
    @discardableResult
    func check(_ source: Substring?, _ options: [Substring], in place: String) -> Bool {
      guard let hosts = source?.split(separator: ":/").first, source?.contains(":/") == true,
        hosts.split(separator: ",").contains(where: {
          isServer($0.prefix { $0 != "(" }.filter { !"[]".contains($0) })
        })
      else { return false }
      let old = options.flatMap { $0.split(separator: ",") }.map { $0.drop { $0 == "-" } }.first {
        option in
        oldOptions.contains { option == $0 || option.hasPrefix($0 + "=") }
      }
      if let old {
        add(
          "\(place): \(source ?? "")", "has the option \(old)",
          "replace such options with vers=4, and mount again")
      }
      return true
    }
    for file in ["/proc/self/mounts", "/etc/fstab"] {
      for row in rows(file, machine) where row.count > 3 { check(row[0], [row[3]], in: file) }
    }
    for file in files(in: "/etc/systemd/system", ending: ".mount", machine) {
      let words = rows(file, machine).map { $0.joined() }
      func value(_ key: String) -> Substring? {
        words.last { $0.hasPrefix(key) }?.dropFirst(key.count)
      }
      check(value("What="), [value("Options=") ?? ""], in: file)
    }
    let masters = ["/etc/auto.master"] + files(in: "/etc/auto.master.d", ending: ".autofs", machine)
    for (master, entry) in masters.flatMap({ file in rows(file, machine).map { (file, $0) } })
    where entry.count > 1 {
      if entry[1] == "-hosts" || entry[1].hasSuffix("auto.net") {
        add(
          "\(master): \(entry[0])", "lists exports with the MOUNT protocol",
          "use a map with -fstype=nfs4 for this server")
      }
      let name = entry[1].split(separator: ":").last ?? ""
      let map = (name.hasPrefix("/") ? "" : "/etc/") + name
      for row in rows(map, machine) {
        let options = entry.dropFirst(2) + row.dropFirst().filter { $0.hasPrefix("-") }
        let isOurs = row.dropFirst().count { check($0, Array(options), in: map) } > 0
        guard isOurs,
          !options.contains(where: { $0.contains("fstype=nfs4") || $0.contains("vers=") })
        else { continue }
        add(
          "\(map): \(row[0])", "makes autofs probe for NFSv3",
          "add -fstype=nfs4 to the entry, and reload autofs")
      }
    }
    for file in ["/etc/nfsmount.conf"] + files(in: "/etc/nfsmount.conf.d", ending: ".conf", machine)
    {
      var applies = true
      for line in rows(file, machine).map({ $0.joined().lowercased() }) {
        if line.hasPrefix("[") {
          applies =
            !line.hasPrefix("[server") || isServer(line.dropFirst(7).filter { !"\"]".contains($0) })
        } else if applies, oldOptions.contains(line.replacing("default", with: "")) {
          add(file, "sets \(line)", "remove that line, or set the version to 4 for this server")
        }
      }
    }
    return findings
  }

  /// The words of each line that is no comment.
  private static func rows(_ file: String, _ machine: Machine) -> [[Substring]] {
    (machine.read(file) ?? "").replacing("\\\n", with: " ").split(separator: "\n")
      .map { $0.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace) }.filter { !$0.isEmpty }
  }

  private static func files(in folder: String, ending: String, _ machine: Machine) -> [String] {
    machine.list(folder).filter { $0.hasSuffix(ending) }.map { folder + "/" + $0 }
  }
}
