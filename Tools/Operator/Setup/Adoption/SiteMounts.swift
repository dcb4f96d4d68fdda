import NodeIdentity
import Settings
import Subprocess

/// The NFS mounts that a site has configured on this machine. Only the plan needs them, because the
/// mount helper sees each mount when it is made.
enum SiteMounts {
  /// A line, and where it comes from. The path of a wildcard entry is the part that all keys share.
  typealias Found = (line: MountEntry, origin: String, shown: String)

  static func all() async throws -> [Found] {
    var found: [Found] = try MountEntry.all().map { ($0, MountEntry.table, $0.source) }
    let units: String = await output(
      """
      systemctl list-unit-files --type mount --no-legend |
        awk '$2 != "generated" && $1 !~ /@/ { print $1 }' |
        xargs -r -d '\\n' systemctl cat --
      """)
    found += parse(units: units) + parse(maps: await output("automount --dumpmaps"))
    for stack in MountStack.visible().values where !stack.isAutomatic && !stack.isAutomounted {
      let line: MountEntry = stack.top.entry
      if !found.contains(where: { $0.line.directory == line.directory }) {
        found.append((line, "mounted by hand", line.source))
      }
    }
    return found.filter { $0.line.server != nil && !$0.line.namesPeer }
      .sorted { $0.line.directory < $1.line.directory }
  }

  /// Returns nothing on a machine that lacks the program.
  private static func output(_ script: String) async -> String {
    let result = try? await Subprocess.run(
      .name("timeout"), arguments: ["30", "sh", "-c", script], output: .string(limit: 256 << 20),
      error: .discarded)
    return result?.standardOutput ?? ""
  }

  /// Reads the output of `systemctl cat`, in which a unit's drop-ins follow it.
  static func parse(units text: String) -> [Found] {
    var units: [(file: String, keys: [Substring: String])] = []
    for line in text.split(separator: "\n") {
      if line.hasPrefix("# /"), line.hasSuffix(".mount") {
        units.append((String(line.dropFirst(2)), [:]))
      } else if !units.isEmpty, let match = line.wholeMatch(of: #/\s*(\w+)\s*=\s*(.*?)\s*/#) {
        units[units.count - 1].keys[match.1] = String(match.2)
      }
    }
    return units.compactMap { file, keys in
      guard let source = keys["What"], let directory = keys["Where"], source.contains(":/") else {
        return nil
      }
      let line = MountEntry(
        source: source, directory: directory, options: keys["Options"] ?? "defaults",
        type: keys["Type"] ?? "nfs")
      return (line, file, source)
    }
  }

  /// Reads the output of `automount --dumpmaps`, which covers files, NIS, LDAP and sssd.
  static func parse(maps text: String) -> [Found] {
    var found: [Found] = []
    var (point, map, common) = ("", "", [Substring]())
    for line in text.split(separator: "\n") {
      if line.hasPrefix("Mount point: ") {
        point = String(line.dropFirst("Mount point: ".count))
      } else if line.hasPrefix("  map: ") {
        (map, common) = (String(line.dropFirst("  map: ".count)), [])
      } else if let match = line.wholeMatch(of: #/  (?:map )?arguments?: (.*)/#) {
        common = match.1.split(separator: " ").filter { $0.hasPrefix("-") && !$0.hasPrefix("--") }
      } else if let match = line.wholeMatch(of: #/  (\S+) \| (.*)/#) {
        let words: [Substring] = match.2.split(whereSeparator: \.isWhitespace)
        guard let location = words.first(where: { $0.contains(":/") }) else { continue }
        let (key, isWildcard) = (String(match.1), match.1 == "*")
        let options = (common + words.prefix { $0.hasPrefix("-") }).map { $0.dropFirst() }
        let shown: String =
          isWildcard ? String(location) : String(location).replacing("&", with: key)
        var line = MountEntry(
          source: shown, directory: point == "/-" ? key : "\(point)/\(key)",
          options: (["defaults"] + options).joined(separator: ","), type: "nfs")
        line.type = line.option("fstype") ?? line.type
        if let first = shown.firstIndex(where: { "&$".contains($0) }),
          shown[..<first].contains(":/")
        {
          line.source = String(shown[..<first].reversed().drop { $0 != "/" }.reversed())
        }
        found.append((line, map, shown))
      }
    }
    return found
  }
}
