import Support

/// Finds what would mount the MDS's host with NFSv3 or 4.0, now or later. That works with the
/// kernel's server during a trial, and fails after the takeover.
public struct VersionCheck {
  /// The words of a line that is no comment, and its place as `FILE:LINE`.
  private typealias Row = (words: [Substring], place: String)

  /// Options that select an older version, or that exist only for NFSv3.
  private static let oldOptions = [
    "vers=2", "vers=3", "vers=4.0", "nfsvers=2", "nfsvers=3", "nfsvers=4.0", "v2", "v3", "v4.0",
    "minorversion=0", "udp", "proto=udp", "proto=udp6", "mountproto", "mountport", "mountvers",
  ]
  /// An earlier folder overrides a later one.
  private static let unitFolders = ["/etc/systemd/system", "/usr/lib/systemd/system"]
  private static let includeDepthLimit = 4

  private let machine: Machine
  private let isServer: (String) -> Bool
  private var findings: [Finding] = []

  /// - Parameter isServer: whether a name or an address is that of the MDS's host.
  public static func findings(_ machine: Machine, isServer: @escaping (String) -> Bool) -> [Finding]
  {
    var check = VersionCheck(machine: machine, isServer: isServer)
    check.checkTables()
    check.checkUnits()
    check.checkMaps()
    check.checkDefaults()
    return check.findings
  }

  private mutating func checkTables() {
    for (words, place) in ["/proc/self/mounts", "/etc/fstab"].flatMap(rows)
    where words.count > 3 && isOurs(words[0]) {
      checkOptions([words[3]], of: "\(words[0]) on \(words[1])", at: place)
    }
  }

  private mutating func checkUnits() {
    let names = Self.unitFolders.flatMap(machine.list).filter { $0.hasSuffix(".mount") }
    for name in names.uniqued() {
      let paths = Self.unitFolders.map { $0 + "/" + name }
      let dropIns = paths.reversed().flatMap { files(in: $0 + ".d", ending: ".conf") }
      let lines = (paths.filter { machine.read($0) != nil }.prefix(1) + dropIns).flatMap(rows)
      func last(_ key: String) -> (value: Substring, place: String)? {
        lines.last { $0.words.joined().hasPrefix(key) }
          .map { ($0.words.joined().dropFirst(key.count), $0.place) }
      }
      guard let source = last("What=")?.value, isOurs(source), let options = last("Options=")
      else { continue }
      checkOptions([options.value], of: "\(source) in \(name)", at: options.place)
    }
  }

  private mutating func checkMaps() {
    let masters = ["/etc/auto.master"] + files(in: "/etc/auto.master.d", ending: ".autofs")
    var seen = Set<String>()
    for (entry, place) in masters.flatMap({ mapRows($0[...]) })
    where entry.count > 1 && seen.insert(place).inserted {
      if entry[1] == "-hosts" || entry[1].hasSuffix("auto.net") {
        add(
          "\(place): \(entry[0]) lists exports with the MOUNT protocol",
          "use a map that names the exports of this server")
      }
      let shared = Array(entry.dropFirst(2))
      let ours = mapRows(entry[1]).filter { $0.words.dropFirst().contains(where: isOurs) }
      if !ours.isEmpty { checkOptions(shared, of: "\(entry[0])", at: place) }
      for (words, place) in ours {
        let own = words.dropFirst().filter { $0.hasPrefix("-") }
        checkOptions(own, of: "\(words[0])", at: place)
      }
    }
  }

  private mutating func checkDefaults() {
    for file in ["/etc/nfsmount.conf"] + files(in: "/etc/nfsmount.conf.d", ending: ".conf") {
      var applies = true
      for (words, place) in rows(file) {
        let line = words.joined().lowercased()
        if line.hasPrefix("[") {
          applies =
            !line.hasPrefix("[server") || isServer(line.dropFirst(7).filter { !"\"]".contains($0) })
        } else if applies, Self.oldOptions.contains(line.replacing("default", with: "")) {
          add(
            "\(place): \(line) selects an older NFS",
            "remove that line, or set the version to 4 for this server")
        }
      }
    }
  }

  private mutating func checkOptions(_ lists: [Substring], of mount: String, at place: String) {
    let options = lists.joined(separator: ",").split(separator: ",").map { $0.drop { $0 == "-" } }
    let old = options.filter { option in
      Self.oldOptions.contains { option == $0 || option.hasPrefix($0 + "=") }
    }
    guard !old.isEmpty else { return }
    let list = old.joined(separator: ",")
    add(
      "\(place): \(mount) needs an older NFS because of \(list)",
      "remove \(list), add vers=4, and mount again")
  }

  private mutating func add(_ cause: String, _ remedy: String) {
    findings.append(
      Finding(
        .advice, cause + ", which p2pnfs does not serve", remedy: "before a takeover, " + remedy))
  }

  /// Whether a word has the form HOST:/PATH, and one of its hosts is the server.
  private func isOurs(_ source: Substring) -> Bool {
    guard source.contains(":/"), let hosts = source.split(separator: ":/").first else {
      return false
    }
    return hosts.split(separator: ",").contains {
      isServer($0.prefix { $0 != "(" }.filter { !"[]".contains($0) })
    }
  }

  /// The rows of an autofs map in a file, with those of the maps that it includes.
  private func mapRows(_ map: Substring, depth: Int = 0) -> [Row] {
    let name = map.split(separator: ":").last ?? ""
    if map.hasPrefix("dir:") {
      return files(in: String(name), ending: ".autofs").flatMap { mapRows($0[...], depth: depth) }
    }
    let file = (name.hasPrefix("/") ? "" : "/etc/") + name
    return rows(file).flatMap { row -> [Row] in
      guard row.words[0].hasPrefix("+") else { return [row] }
      let included = row.words[0].dropFirst()
      // Under its own name, a map includes the one in NIS or LDAP.
      guard depth < Self.includeDepthLimit, !file.hasSuffix(included) else { return [] }
      return mapRows(included, depth: depth + 1)
    }
  }

  private func rows(_ file: String) -> [Row] {
    let lines = (machine.read(file) ?? "").lines
    var rows: [Row] = []
    var continues = false
    for (number, line) in zip(1..., lines) {
      let text = line.hasSuffix("\\") ? line.dropLast() : line
      let words = text.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace)
      if continues, !rows.isEmpty {
        rows[rows.count - 1].words += words
      } else if !words.isEmpty {
        rows.append((words, "\(file):\(number)"))
      }
      continues = line.hasSuffix("\\")
    }
    return rows
  }

  private func files(in folder: String, ending: String) -> [String] {
    machine.list(folder).filter { $0.hasSuffix(ending) }.map { folder + "/" + $0 }
  }
}
