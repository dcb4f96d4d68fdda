import NodeIdentity

/// The settings of nfs.conf(5) that affect what the kernel's server exports.
struct KernelServerSettings {
  /// A value, and its place as `FILE:LINE`.
  typealias Value = (text: String, source: String)

  private static let includeDepthLimit = 8

  /// The values by `SECTION.KEY`, in lower case. The last assignment counts.
  private var values: [String: Value] = [:]
  private var section = ""

  subscript(key: String) -> Value? {
    guard var value = values[key] else { return nil }
    if value.text.hasPrefix("$") {
      value.text = values["environment." + value.text.dropFirst().lowercased()]?.text ?? ""
    }
    return value.text.isEmpty ? nil : value
  }

  func isOn(_ key: String) -> Bool {
    ["1", "t", "true", "y", "yes", "on"].contains(self[key]?.text.lowercased())
  }

  var managesGroups: Bool {
    let arguments = self[".rpcmountdopts"]?.text.split(separator: " ") ?? []
    return isOn("mountd.manage-gids") || isOn("exportd.manage-gids")
      || arguments.contains { $0 == "--manage-gids" || $0 == "-g" }
  }

  /// Reads `file` and `FILE.d/*.conf`. Without the former, it reads the file of shell variables
  /// that Debian 11 and Ubuntu 20.04 use instead.
  mutating func read(_ file: String) throws {
    let main = LocalHost.exists(file) ? file : file.parentPath + "/default/nfs-kernel-server"
    let others = try LocalHost.names(in: file + ".d")
      .filter { $0.hasSuffix(".conf") && !$0.hasPrefix(".") }
    for path in [main] + others.map({ "\(file).d/\($0)" }) {
      try parse(PrivateFile.read(path) ?? "", file: path)
    }
  }

  mutating func parse(_ text: String, file: String, depth: Int = 0) throws {
    guard depth < Self.includeDepthLimit else { throw SetupError("\(file) includes itself") }
    for (number, whole) in zip(1..., text.split(separator: "\n", omittingEmptySubsequences: false))
    {
      let line = whole.split(whereSeparator: \.isWhitespace)
        .prefix { !$0.hasPrefix("#") && !$0.hasPrefix(";") }.joined(separator: " ")
      let key = line.prefix { $0 != "=" }.filter { !"[ ]".contains($0) }.lowercased()
      let value = line.drop { $0 != "=" }.dropFirst().drop { $0 == " " }
        .filter { !"\"'".contains($0) }
      if line.hasPrefix("[") {
        section = key
      } else if key == "include" {
        let name = String(value.drop { $0 == "-" })
        let path = name.hasPrefix("/") ? name : file.parentPath + "/" + name
        let current = section
        try parse(PrivateFile.read(path) ?? "", file: path, depth: depth + 1)
        section = current
      } else {
        values["\(section).\(key)"] = (String(value), "\(file):\(number)")
      }
    }
  }
}
