import Support

/// The directives in modprobe.d and on the kernel's command line (modprobe.d(5)).
struct ModprobeConfiguration {
  /// In order of precedence for files with the same name.
  private static let directories = [
    "/etc/modprobe.d", "/run/modprobe.d", "/usr/local/lib/modprobe.d", "/usr/lib/modprobe.d",
    "/lib/modprobe.d",
  ]

  private var directives: [(source: String, words: [String])] = []

  init(_ machine: Machine) {
    var files: [String: String] = [:]
    for directory in Self.directories {
      for name in machine.list(directory) where name.hasSuffix(".conf") && files[name] == nil {
        files[name] = directory + "/" + name
      }
    }
    for (_, path) in files.sorted(by: { $0.key < $1.key }) {
      for line in (machine.read(path) ?? "").lines {
        add(line.split(whereSeparator: \.isWhitespace), from: path)
      }
    }
    let source = "the kernel's command line"
    for word in (machine.read("/proc/cmdline") ?? "").split(whereSeparator: \.isWhitespace) {
      if word.hasPrefix("modprobe.blacklist=") || word.hasPrefix("module_blacklist=") {
        for module in word.drop(while: { $0 != "=" }).dropFirst().split(separator: ",") {
          add(["blacklist", module], from: source)
        }
      } else {
        add(["options"] + word.split(separator: ".", maxSplits: 1), from: source)
      }
    }
  }

  private mutating func add(_ words: [Substring], from source: String) {
    guard words.count >= 2 else { return }
    var words = words.map(String.init)
    words[1] = String(words[1].map { $0 == "-" ? "_" : $0 })
    directives.append((source, words))
  }

  /// Where automatic loading of a module is disabled; nil if it is not.
  func blocker(of module: String) -> String? {
    directives.first { _, words in
      guard words[1] == module else { return false }
      let isDisabled = words.count == 3 && ["true", "false"].contains { words[2].hasSuffix($0) }
      return words[0] == "blacklist" || words[0] == "install" && isDisabled
    }?.source
  }

  /// The value that a module's parameter gets when the module is loaded; nil for its default.
  func option(_ name: String, of module: String) -> String? {
    directives.filter { $0.words[0] == "options" && $0.words[1] == module }
      .flatMap { $0.words.dropFirst(2) }.last { $0.hasPrefix(name + "=") }
      .map { String($0.dropFirst(name.count + 1)) }
  }
}
