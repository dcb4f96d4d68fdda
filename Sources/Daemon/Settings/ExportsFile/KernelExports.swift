import CLinux
import Glibc
import Support

/// The exports of the kernel's server, or of an exports file. A trial and an export with
/// `clients_from` take their clients from them, and so admit no host that the site has removed.
public struct KernelExports: Sendable {
  private struct Line {
    /// Empty if the entry had to be left out.
    let clients: [ClientEntry]
    let crossesMounts: Bool
    /// The path at which a file system must be mounted.
    let mountPoint: String?
    /// The place of an entry that cannot be converted, and the reason.
    let refusal: String?
  }

  private let written: [ExportsFile.Entry]
  /// The entries by directory, in their order of precedence.
  private var lines: [String: [Line]]
  private var isTrial = false

  /// - Parameter table: the result of `KernelServer.table`.
  public init(table: [UInt8]) {
    self.init((try? ExportsFile.parse(String(decoding: table, as: UTF8.self), file: "etab")) ?? [])
    isTrial = true
  }

  package init(_ entries: [ExportsFile.Entry]) {
    written = entries
    lines = Dictionary(grouping: entries, by: \.path).mapValues { entries in
      ExportsFile.Entry.judge(entries).compactMap { entry, verdict in
        var (clients, refusal) = ([ClientEntry](), String?.none)
        switch verdict {
        case .kept: clients = entry.clients
        case .shadowed: return nil
        case .refused(let reason): refusal = "\(entry.source): \(entry.client): \(reason)"
        case .omitted: break
        }
        return Line(
          clients: clients, crossesMounts: entry.options.crossesMounts,
          mountPoint: entry.options.mountPoint.map { $0.isEmpty ? entry.path : $0 },
          refusal: refusal)
      }
    }
  }

  /// Returns the same with the paths that exportfs(8) would use on this host. It blocks on their
  /// file systems.
  package func resolved() -> KernelExports {
    let root = KernelServer.rootDirectory
    let real = Dictionary(uniqueKeysWithValues: lines.keys.map { ($0, Self.realPath(root + $0)) })
    return KernelExports(
      written.map { entry in
        var entry = entry
        entry.path = real[entry.path] ?? entry.path
        return entry
      })
  }

  /// The directory of the file that a filer's export stands for; nil unless there is exactly one.
  package func path(of filer: FilerSettings) -> String? {
    let paths = ExportsFile.Entry.paths(of: filer, in: written)
    return paths.count == 1 ? paths.first : nil
  }

  /// The entries of an export, as far as they can be told without its file system.
  private func entries(of export: ExportSettings) -> [Line] {
    guard let filer = export.filer else { return entries(for: export.path, isOwnMount: true) }
    return path(of: filer).flatMap { lines[$0] } ?? []
  }

  /// Returns an export with the file's clients. It does not look at any file system.
  package func admitting(_ export: ExportSettings) -> ExportSettings {
    var export = export
    let found = entries(of: export)
    export.clients = found.flatMap(\.clients)
    // A filer sees only the MDS, so it cannot apply the entries of an export below this one.
    let top = export.filer.flatMap(path(of:))
    let hasInner = top.map { top in lines.keys.contains { $0 != top && $0.isWithin(top) } } == true
    export.crossesMounts = export.crossesMounts && !hasInner && found.allSatisfy(\.crossesMounts)
    return export
  }

  /// Says why an entry of an export had to be left out; nil if none was.
  package func refusal(for export: ExportSettings) -> String? {
    entries(of: export).compactMap(\.refusal).first
  }

  /// Gives local exports these clients, and adds the exports that lie within them. Those of a trial
  /// are read-only. It blocks on their file systems.
  /// - Parameter follows: selects the exports. The others are returned unchanged.
  public func applied(
    to configured: [ExportSettings], where follows: (ExportSettings) -> Bool = { _ in true }
  ) -> [ExportSettings] {
    var all = configured.map { (path: follows($0) ? Self.realPath($0.path) : $0.path, export: $0) }
    for path in lines.keys.sorted() where !all.contains(where: { $0.path == path }) {
      let enclosing = all.filter { path.hasPrefix($0.path == "/" ? "/" : $0.path + "/") }
      guard let (top, outer) = enclosing.max(by: { $0.path < $1.path }), follows(outer) else {
        continue
      }
      var export = outer
      let rest = path.dropFirst(top == "/" ? 0 : top.count)
      export.path = (export.path == "/" ? "" : export.path) + rest
      export.pseudo = (export.pseudo == "/" ? "" : export.pseudo) + rest
      export.serve.prefix += rest.dropFirst() + "/"
      export.nesting = .outerFirst
      export.mountPoint = nil
      if !all.contains(where: { $0.export.pseudo == export.pseudo }) { all.append((path, export)) }
    }
    return all.map { path, configured in
      guard follows(configured) else { return configured }
      var export = configured
      let found = entries(for: path, isOwnMount: export.mountPoint != nil)
      if !isTrial, export.mountPoint == nil {
        export.mountPoint = found.compactMap(\.mountPoint).filter(export.path.isWithin).max()
      }
      // With its own `mountpoint`, the export waits for the file system instead.
      let isMounted =
        export.mountPoint != nil || found.compactMap(\.mountPoint).allSatisfy(Self.isMountPoint)
      let usable = found.filter { isMounted && !$0.clients.isEmpty }
      export.clients = usable.flatMap(\.clients)
      // The hosts of the other entries must not get an enclosing export's options instead.
      if usable.count < found.count { export.nesting = .exclusive }
      export.crossesMounts =
        (isTrial || export.crossesMounts) && !found.isEmpty && !hasPartialCrossing(at: path, found)
      if isTrial { export.makeReadOnly() }
      return export
    }
  }

  /// Whether some entries of a directory lack `crossmnt`, or only some of an export below it have
  /// that option. An export crosses mounts for all of its clients or for none.
  private func hasPartialCrossing(at path: String, _ own: [Line]) -> Bool {
    !own.allSatisfy(\.crossesMounts)
      || lines.contains { inner, entries in
        inner.hasPrefix(path == "/" ? "/" : path + "/") && entries.contains(where: \.crossesMounts)
          && !entries.allSatisfy { $0.crossesMounts && !$0.clients.isEmpty }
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

  private static func realPath(_ path: String) -> String {
    TimedBlockingCalls(timeLimit: .seconds(2)) { _ in }.run { () -> String in
      guard let real = realpath(path, nil) else { return path }
      defer { free(real) }
      return String(cString: real)
    } ?? path
  }
}
