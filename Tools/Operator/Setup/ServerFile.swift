import NodeIdentity
import Settings
import Support

/// The text of a valid `mds.yml`. Edits keep the operator's other lines and comments.
struct ServerFile {
  static let path = ServiceUnit.mds.configurationFile

  let text: String
  let settings: MetadataServerSettings
  let keyFile: String

  /// - Throws: `ConfigurationError`, or ``SetupError`` for a server that `init` does not manage.
  init(_ text: String) throws {
    let parsed = try NodeSettings.read(Array(text.utf8), file: Self.path)
    guard case .mds(let server) = parsed, server.failover == nil, let keyFile = parsed.keyFile
    else {
      throw SetupError(
        "\(Self.path) must have 'role: mds' and gossip.key_file, and no failover section; set up "
          + "other servers as described in docs/deploy/hosts.md")
    }
    self.text = text
    self.settings = server
    self.keyFile = keyFile
  }

  static func installed() throws -> ServerFile {
    guard let text = try PrivateFile.read(path) else {
      throw SetupError("\(path) does not exist; run 'p2pnfs init' first")
    }
    return try ServerFile(text)
  }

  /// Writes the file after a backup, and returns whether it has changed.
  @discardableResult
  func install() throws -> Bool {
    let mode = LocalHost.status(of: Self.path)?.st_mode ?? 0o644
    return try LocalHost.write(text, to: Self.path, mode: mode & 0o777)
  }

  var values: [String: String] { NodeSettings.mds(settings).values }

  private var lines: [Substring] { text.lines }

  /// Returns the file with other values for `listen`, `second_port` and `trial`.
  func listening(on port: Int, and second: Int?, trial: Bool?) throws -> ServerFile {
    let second = second == port ? nil : second
    if port == settings.listen.port, second == settings.secondPort, trial == settings.trial {
      return self
    }
    let keys: KeyValuePairs<String, String?> = [
      "listen: ": Endpoint(host: settings.listen.host, port: port).description.yamlScalar,
      "second_port: ": second?.description, "trial: ": trial?.description,
    ]
    var lines = lines.filter { line in !keys.contains { line.hasPrefix($0.key) } }
    guard let role = lines.firstIndex(where: { $0.hasPrefix("role:") }) else {
      throw Self.handEdited("'listen', 'second_port' and 'trial'")
    }
    lines.insert(
      contentsOf: keys.compactMap { key, value in value.map { Substring(key + $0) } }, at: role + 1)
    return try ServerFile(lines.joined(separator: "\n"))
  }

  /// Whether an export states `serve.metadata`, as opposed to leaving it to the default.
  func choosesMetadata(export index: Int) -> Bool {
    keys(ofExport: index)?.contains { $0.prefix { $0 != "#" }.contains("metadata:") } != false
  }

  /// Returns the file with other options of `serve` for one export. Nil keeps an option.
  func serving(export index: Int, metadata: Bool?, privateFiles: Bool?) throws -> ServerFile {
    var wanted = settings
    var serve = wanted.exports[index].serve
    serve.metadata = metadata ?? serve.metadata
    serve.privateFiles = privateFiles ?? serve.privateFiles
    wanted.exports[index].serve = serve
    if wanted == settings, metadata == nil || choosesMetadata(export: index) { return self }
    var lines = lines
    if let keys = keys(ofExport: index) {
      let line = "    serve: {metadata: \(serve.metadata), private: \(serve.privateFiles)}"
      let start = keys.firstIndex { $0.hasPrefix("    serve:") } ?? keys.endIndex
      let end = keys[start...].dropFirst().prefix { $0.hasPrefix("     ") }.endIndex
      lines.replaceSubrange(start..<end, with: [line[...]])
    }
    let result = try ServerFile(lines.joined(separator: "\n"))
    guard result.settings == wanted else { throw Self.handEdited("the options under 'serve'") }
    return result
  }

  /// Returns this file with the filer's exports of another, unless that is to replace the whole
  /// file.
  /// - Parameter force: whether an export with the same source is replaced. If there is none, or no
  ///   other export, the whole file is.
  /// - Throws: ``SetupError``, or `ConfigurationError` if the exports cannot be combined.
  func merging(_ other: ServerFile, force: Bool) throws -> ServerFile? {
    let (own, added) = (settings.exports.map(\.path), other.settings.exports.map(\.path))
    guard other.settings.exports.allSatisfy({ $0.filer != nil }), !own.allSatisfy(added.contains),
      !force || own.contains(where: added.contains)
    else { return nil }
    var file = self
    for (number, export) in other.settings.exports.enumerated() {
      var wanted = file.settings
      let index = wanted.exports.firstIndex { $0.path == export.path }
      if let index, wanted.exports[index] == export { continue }
      guard index == nil || force else {
        throw SetupError(
          "\(Self.path) has other settings for \(export.path). Nothing was changed. Edit the file, "
            + "or add --force to replace that export.")
      }
      guard let new = other.keys(ofExport: number),
        let place = file.keys(ofExport: index ?? wanted.exports.count - 1)?.indices
      else { throw Self.handEdited("the export \(export.path)") }
      var lines = file.lines
      lines.replaceSubrange(
        (index == nil ? place.upperBound : place.lowerBound - 1)..<place.upperBound,
        with: other.lines[(new.startIndex - 1)..<new.endIndex])
      if let index { wanted.exports[index] = export } else { wanted.exports.append(export) }
      file = try ServerFile(lines.joined(separator: "\n"))
      guard file.settings == wanted else { throw Self.handEdited("the export \(export.path)") }
    }
    return file
  }

  /// The lines after an export's path; nil unless they are laid out as `init` writes them.
  private func keys(ofExport index: Int) -> ArraySlice<Substring>? {
    let list = lines.drop { !$0.hasPrefix("exports:") }
    guard let start = list.indices.filter({ list[$0].hasPrefix("  - ") }).dropFirst(index).first,
      list[start].hasPrefix("  - path:") || list[start].hasPrefix("  - filer:")
    else { return nil }
    return list[(start + 1)...].prefix { $0.hasPrefix("    ") }
  }

  private static func handEdited(_ keys: String) -> SetupError {
    SetupError(
      "\(path) was edited by hand, so nothing was changed. Set \(keys) in it, and run "
        + "'p2pnfs init'.")
  }
}
