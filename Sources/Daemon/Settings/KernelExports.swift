import CLinux
import Glibc
import Support

/// The exports that the kernel's server has now, according to exportfs(8). A trial takes its
/// clients from them, so that it admits no host that the site has removed.
public struct KernelExports: Sendable {
  private struct Line {
    let host: ClientPattern?
    let options: [ClientOptions]
    let crossesMounts: Bool
    /// The path at which a file system must be mounted.
    let mountPoint: String?
  }

  /// The entries by directory, in the order of the file.
  private var lines: [String: [Line]] = [:]

  /// - Parameter table: the result of `KernelServer.table`.
  public init(table: [UInt8]) {
    for row in KernelServer.rows(in: table) where row.count == 2 {
      let client = String(row[1].prefix { $0 != "(" })
      let words = row[1].dropFirst(client.count + 1).dropLast().split(separator: ",")
      let host = CIDR(masking: client).map(ClientPattern.range) ?? ClientPattern(client)
      guard !client.hasPrefix("gss/") else { continue }
      let path = "/" + row[0].split(separator: "/").joined(separator: "/")
      let mountPoint = words.first { $0.hasPrefix("mountpoint") }?.dropFirst("mountpoint=".count)
      lines[path, default: []].append(
        Line(
          host: host, options: Self.options(words), crossesMounts: words.contains("crossmnt"),
          mountPoint: mountPoint.map { $0.isEmpty ? path : String($0) }))
    }
  }

  /// exportfs writes every option. The flags after each `sec=` apply to its flavors.
  private static func options(_ words: [Substring]) -> [ClientOptions] {
    var runs = [ClientOptions()]
    for word in words {
      let name = word.prefix { $0 != "=" }
      let values = word.dropFirst(name.count + 1).split(separator: ":").map(String.init)
      let id = values.first.flatMap { Int64($0) }.map { UInt32(truncatingIfNeeded: $0) } ?? 65534
      if name == "sec" { runs.append(runs[0]) }
      let last = runs.count - 1
      switch name {
      case "sec": runs[last].flavors = values.compactMap(SecurityFlavor.init)
      case "secure", "insecure": runs[last].isSecure = name == "secure"
      case "root_squash": runs[last].squash = .root
      case "no_root_squash": runs[last].squash = .none
      case "all_squash": runs[last].squash = .all
      case "anonuid": for index in runs.indices { runs[index].anonymousUID = id }
      case "anongid": for index in runs.indices { runs[index].anonymousGID = id }
      case "xprtsec":
        for index in runs.indices {
          runs[index].transports = values.compactMap(TransportSecurity.init)
        }
      case "refer": return []
      default: break
      }
    }
    return runs.dropFirst(runs.count > 1 ? 1 : 0).filter { !$0.flavors.isEmpty }
  }

  /// Returns read-only exports with the kernel's clients, and adds its exports within them. It
  /// blocks on their file systems.
  public func applied(to configured: [ExportSettings]) -> [ExportSettings] {
    var all = configured.map { (path: Self.realPath($0.path), export: $0) }
    for path in lines.keys.sorted() where !all.contains(where: { $0.path == path }) {
      let enclosing = all.filter { path.hasPrefix($0.path == "/" ? "/" : $0.path + "/") }
      guard let (top, outer) = enclosing.max(by: { $0.path < $1.path }) else { continue }
      var export = outer
      let rest = path.dropFirst(top == "/" ? 0 : top.count)
      export.path = (export.path == "/" ? "" : export.path) + rest
      export.pseudo = (export.pseudo == "/" ? "" : export.pseudo) + rest
      export.nesting = .outerFirst
      export.mountPoint = nil
      if !all.contains(where: { $0.export.pseudo == export.pseudo }) { all.append((path, export)) }
    }
    return all.map { path, configured in
      var export = configured
      let found = entries(for: path, isOwnMount: export.mountPoint != nil)
      // With its own `mountpoint`, the export waits for the file system instead.
      let isMounted =
        export.mountPoint != nil || found.compactMap(\.mountPoint).allSatisfy(Self.isMountPoint)
      // Stop at an entry that cannot be translated: a later one could give its hosts more access.
      let usable = found.prefix { isMounted && $0.host != nil && !$0.options.isEmpty }
      export.clients = Self.clients(usable)
      // The hosts of the other entries must not get an enclosing export's options instead.
      if usable.count < found.count { export.nesting = .exclusive }
      export.crossesMounts = !found.isEmpty && !hasPartialCrossing(at: path, found)
      return export
    }
  }

  /// Whether some entries of a directory lack `crossmnt`, or only some of an export below it have
  /// that option. An export crosses mounts for all of its clients or for none.
  private func hasPartialCrossing(at path: String, _ own: [Line]) -> Bool {
    !own.allSatisfy(\.crossesMounts)
      || lines.contains { inner, entries in
        inner.hasPrefix(path == "/" ? "/" : path + "/") && entries.contains(where: \.crossesMounts)
          && !entries.allSatisfy { $0.crossesMounts && $0.host != nil && !$0.options.isEmpty }
      }
  }

  /// The entries of a directory, or else those of the nearest export that reaches it.
  /// - Parameter isOwnMount: whether it is served only while a file system is mounted there.
  private func entries(for path: String, isOwnMount: Bool) -> [Line] {
    if let own = lines[path] { return own }
    guard let top = lines.keys.filter({ path.hasPrefix($0 == "/" ? "/" : $0 + "/") }).max() else {
      return []
    }
    // A bind mount has the device of its source, so compare the mounts.
    let isSameMount =
      !isOwnMount && Self.mountID(of: top).map { $0 == Self.mountID(of: path) } == true
    return lines[top]?.filter { $0.crossesMounts || isSameMount } ?? []
  }

  private static func isMountPoint(_ path: String) -> Bool {
    guard let own = mountID(of: path), let above = mountID(of: path + "/..") else { return false }
    return own != above || path == "/"
  }

  private static func mountID(of path: String) -> UInt64? {
    let status = TimedBlockingCalls(timeLimit: .seconds(2)) { _ in }.run { () -> clinux_statx in
      var status = clinux_statx()
      _ = clinux_statx(Int32(CLINUX_AT_FDCWD), path, 0, UInt32(CLINUX_STATX_MNT_ID), &status)
      return status
    }
    return status.flatMap { $0.mask & UInt32(CLINUX_STATX_MNT_ID) == 0 ? nil : $0.mnt_id }
  }

  private static func clients(_ lines: some Sequence<Line>) -> [ClientEntry] {
    var entries: [ClientEntry] = []
    var networks = Set<CIDR>()
    for line in lines {
      guard let host = line.host else { continue }
      // The kernel takes the first network that matches, and not the narrowest one.
      if case .range(let range) = host {
        if range.enclosing.contains(where: networks.contains) { continue }
        networks.insert(range)
      }
      entries += line.options.map { ClientEntry(host: host, options: $0) }
    }
    return entries
  }

  private static func realPath(_ path: String) -> String {
    TimedBlockingCalls(timeLimit: .seconds(2)) { _ in }.run { () -> String in
      guard let real = realpath(path, nil) else { return path }
      defer { free(real) }
      return String(cString: real)
    } ?? path
  }
}
