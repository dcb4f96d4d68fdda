import Glibc
import Support

/// The settings of nfs.conf(5) that affect what the kernel's server exports.
package struct KernelServerSettings {
  /// A value, and its place as `FILE:LINE`.
  package typealias Value = (text: String, source: String)

  private static let includeDepthLimit = 8

  /// The values by `SECTION.KEY`, in lower case. The last assignment counts.
  private var values: [String: Value] = [:]
  private var section = ""

  package init() {}

  package subscript(key: String) -> Value? {
    guard var value = values[key] else { return nil }
    if value.text.hasPrefix("$") {
      value.text = values["environment." + value.text.dropFirst().lowercased()]?.text ?? ""
    }
    return value.text.isEmpty ? nil : value
  }

  package func isOn(_ key: String) -> Bool {
    ["1", "t", "true", "y", "yes", "on"].contains(self[key]?.text.lowercased())
  }

  package var managesGroups: Bool {
    let arguments = self[".rpcmountdopts"]?.text.split(separator: " ") ?? []
    return isOn("mountd.manage-gids") || isOn("exportd.manage-gids")
      || arguments.contains { $0 == "--manage-gids" || $0 == "-g" }
  }

  /// Reads `file` and `FILE.d/*.conf`. Without the former, it reads the file of shell variables
  /// that Debian 11 and Ubuntu 20.04 use instead.
  package mutating func read(_ file: String) throws {
    let main = FileContents.exists(file) ? file : Self.path("default/nfs-kernel-server", by: file)
    var found = glob_t()
    defer { globfree(&found) }
    glob(file + ".d/*.conf", 0, nil, &found)
    let others = (0..<Int(found.gl_pathc)).compactMap {
      found.gl_pathv[$0].map { String(cString: $0) }
    }
    for path in [main] + others { try include(path, depth: 0) }
  }

  private static func path(_ name: String, by file: String) -> String {
    guard !name.hasPrefix("/"), let slash = file.lastIndex(of: "/") else { return name }
    return file[...slash] + name
  }

  private mutating func include(_ file: String, depth: Int) throws {
    guard depth < Self.includeDepthLimit else {
      throw ConfigurationError(problems: [.init(file: file, .other("the file includes itself"))])
    }
    guard FileContents.exists(file) else { return }
    let bytes = try FileContents.configuration(file, limit: 1 << 20)
    guard !bytes.contains(0) else {
      throw ConfigurationError(problems: [.init(file: file, .other("save the file as UTF-8"))])
    }
    try parse(String(fileBytes: bytes), file: file, depth: depth)
  }

  package mutating func parse(_ text: String, file: String, depth: Int = 0) throws {
    for (number, whole) in zip(1..., text.lines) {
      let line = whole.split(whereSeparator: \.isWhitespace)
        .prefix { !$0.hasPrefix("#") && !$0.hasPrefix(";") }.joined(separator: " ")
      let key = line.prefix { $0 != "=" }.filter { !"[ ]".contains($0) }.lowercased()
      let value = line.drop { $0 != "=" }.dropFirst().drop { $0 == " " }
        .filter { !"\"'".contains($0) }
      if line.hasPrefix("[") {
        section = key
      } else if key == "include" {
        let current = section
        try include(Self.path(String(value.drop { $0 == "-" }), by: file), depth: depth + 1)
        section = current
      } else {
        values["\(section).\(key)"] = (String(value), "\(file):\(number)")
      }
    }
  }
}
