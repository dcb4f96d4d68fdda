import Exports
import Linux

/// The lines of an entry in `exports` that serve a directory of an NFS mount from its server.
///
/// The MDS never exports through its host's NFS client, whose caches would make it serve old data.
struct FilerEntry: CustomStringConvertible {
  private var lines: [String]
  /// Whether the mount uses Kerberos or TLS.
  private let isProtected: Bool

  /// - Parameters:
  ///   - mount: nil if the mount table lacks it.
  ///   - directory: a path at or below the mount point, without symbolic links.
  ///   - pseudo: the path under which clients see that directory.
  ///   - hasLocalLocks: see `DiskOptions`.
  init(_ mount: MountInfo?, directory: [UInt8], pseudo: String, hasLocalLocks: Bool) {
    func names(_ path: some Collection<UInt8>) -> [String] {
      path.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }
    }
    let option = { mount?.superblockOption($0) }
    var source = "HOST:/PATH"
    if let mount {
      // The source of a bind mount includes its subdirectory.
      let host = mount.source.prefix { $0 != "/" }
      let below = names(directory).dropFirst(names(mount.point).count)
      let path = names(mount.source.dropFirst(host.count).utf8) + names(mount.root) + below
      source = host + "/" + path.joined(separator: "/")
    }
    // Without the key, the MDS uses the newest version that works.
    let version: String? = option("vers").flatMap { ["3", "4.1", "4.2"].contains($0) ? $0 : nil }
    let port: String? = option("port")
    let usesDefaultPort: Bool =
      port == "0" || port == "2049" || option("proto")?.hasPrefix("rdma") == true
    lines = FilerKeys.lines(
      source: Self.scalar(source), version: version, port: usesDefaultPort ? nil : port)
    if hasLocalLocks || option("local_lock") == "all" || option("local_lock") == "posix" {
      lines.append("local_locks: true")
    }
    lines.append("pseudo: " + Self.scalar(pseudo))
    isProtected = option("sec")?.hasPrefix("krb5") == true || option("xprtsec") ?? "none" != "none"
  }

  var description: String {
    lines.map { "'\($0)'" }.joined(separator: ", ")
      + (isProtected ? " (this does not use the mount's Kerberos or TLS)" : "")
  }

  /// Quotes a value if YAML could read it as something else.
  private static func scalar(_ text: String) -> String {
    if text.last != ":", text.allSatisfy({ $0.isLetter || $0.isNumber || "/.-_:".contains($0) }) {
      return text
    }
    return "\"" + text.map { $0 == "\"" || $0 == "\\" ? "\\\($0)" : "\($0)" }.joined() + "\""
  }
}
