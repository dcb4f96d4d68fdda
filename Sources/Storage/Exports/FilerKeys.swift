/// The keys with which an entry in `exports` names its filer. `p2pnfs init` writes them, and the
/// MDS recommends them in place of an NFS mount.
package enum FilerKeys {
  /// Returns the `key: value` lines, without indentation.
  /// - Parameters:
  ///   - source: `HOST:/PATH` as a YAML scalar.
  ///   - version: nil for the newest version that works.
  ///   - port: nil for the default.
  package static func lines(source: String, version: String?, port: String?) -> [String] {
    var lines: [String] = ["filer: " + source]
    if let version { lines.append("filer_version: " + version) }
    if let port { lines.append("filer_port: " + port) }
    return lines
  }
}
