import Exports
import FilerClients
import Kerberos
import Logging
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import Settings
import Support
import Telemetry
import VFS

/// A connection to a filer with the MDS's own client, which finds out what the filer allows. It
/// changes nothing there. All its methods block.
final class FilerProbe {
  private static let root = AuthsysParms(uid: 0, gid: 0)

  private let filer: FilerSettings
  private let options: FilerOptions
  private let client: any FilerClient
  /// Whether root may read, and write, the first sampled entry whose mode denies that to others.
  private var mayRootRead: Bool?
  private var mayRootWrite: Bool?

  /// - Throws: why the directory cannot be served, with the remedy.
  init(_ filer: FilerSettings) throws(StorageError) {
    self.filer = filer
    options = Self.options(for: filer)
    client = try options.connect()
  }

  private static func options(for filer: FilerSettings) -> FilerOptions {
    var address = FilerAddress(
      host: filer.host, path: filer.path,
      version: filer.version.flatMap { FilerAddress.Version(rawValue: $0.rawValue) },
      port: filer.port)
    address.tls = filer.caFile.map {
      .init(ca: $0, certificate: filer.certificateFile, key: filer.keyFile)
    }
    // Under the name of a running MDS, the probe would end that server's opens and locks.
    return FilerOptions(
      address: address,
      clientName: "p2pnfs init \(UInt64.random(in: 0...(.max)))",
      group: MultiThreadedEventLoopGroup.singleton, readTimeout: .seconds(5),
      problems: ProblemTracker(logger: Logger(label: "init") { _ in SwiftLogNoOpLogHandler() }))
  }

  deinit { client.shutDown(keepsLocks: false) }

  /// Returns the configured version of NFS, or else the newest that works. That is NFSv3 if only
  /// its numbers keep the owners of files.
  /// - Throws: why the directory cannot be served, with the remedy.
  static func bestVersion(for filer: FilerSettings) throws(StorageError) -> FilerSettings.Version? {
    if filer.isFollowed {
      var failure = StorageError("it exports nothing")
      for export in try exports(of: filer) {
        do { return try bestVersion(for: export) } catch { failure = error }
      }
      throw failure
    }
    let probe = try FilerProbe(filer)
    let newest = FilerSettings.Version(rawValue: probe.client.facts.version.rawValue)
    guard filer.version == nil, probe.unknownOwner != nil else { return newest }
    var older = filer
    older.version = .v3
    return (try? FilerProbe(older)) == nil ? newest : .v3
  }

  /// The exports that a filer lists, except those within others.
  private static func exports(of filer: FilerSettings) throws(StorageError) -> [FilerSettings] {
    guard let list = options(for: filer).listExports() else {
      throw StorageError(
        "it is no directory here, and no host that replies to 'showmount -e'. Check the name, let "
          + "the filer's mountd offer NFSv3, or give one export as \(filer.source):/PATH")
    }
    let paths = Set(list.keys.map(\.normalizedPath))
    let outer = paths.sorted().filter { path in !paths.contains { $0 != path && path.isWithin($0) }
    }
    return outer.map { path in
      var export = filer
      (export.isFollowed, export.path) = (false, path)
      return export
    }
  }

  /// An owner or group of the directory or its first entries that would become nobody.
  private var unknownOwner: String? {
    let root = client.facts.root
    let entries = try? client.readDirectory(root, after: 0, verifier: 0, as: Self.root).entries
    let top = try? client.attributes(of: [root], as: Self.root)[0].get()
    var seen = Set<OwnerName>()
    for found in [top].compactMap({ $0 }) + (entries ?? []).map(\.attributes) {
      for (owner, isGroup) in [(found.owner, false), (found.ownerGroup, true)] {
        guard let owner, case .name(let name) = owner, !Self.isAnonymous(owner),
          seen.insert(owner).inserted, IDMap.id(of: name, isGroup: isGroup) == nil
        else { continue }
        return String(decoding: name, as: UTF8.self)
      }
    }
    return nil
  }

  private static func isAnonymous(_ owner: OwnerName?) -> Bool {
    guard case .name(let name) = owner else { return owner == .id(65534) }
    return ["nobody@", "nogroup@"].contains { name.starts(with: $0.utf8) }
  }

  /// Says what an export's filer allows, and what peers can serve of a sample of its files. The
  /// result is empty for a local export.
  static func findings(of export: ExportSettings, timeLimit: Duration) -> [String] {
    guard let filer = export.filer else { return [] }
    do {
      if filer.isFollowed { return try findings(ofAll: filer) }
      return try FilerProbe(filer).findings(for: export, timeLimit: timeLimit)
    } catch {
      let effect = error.cause == .missingDirectory ? "It is not served" : "Its clients wait"
      return ["Warning: \(error). \(effect) until then."]
    }
  }

  private static func findings(ofAll filer: FilerSettings) throws(StorageError) -> [String] {
    let all = try exports(of: filer)
    let lines = all.prefix(RightsCall.exportLimit).map { export -> String in
      let refusal = "\(export.path) stays on the filer: "
      guard export.path.utf8.count <= RightsCall.pathLimitBytes else {
        return refusal + "its path is too long."
      }
      do throws(StorageError) {
        let version = try FilerProbe(export).client.facts.version
        return "\(export.path) is served with NFSv\(version.rawValue)."
      } catch {
        // The remedies that follow are those for a single export.
        return refusal + error.description.prefix { $0 != ";" } + "."
      }
    }
    let rest = all.count - lines.count
    return lines
      + (rest > 0 ? ["The MDS follows no more exports, so \(rest) stay on the filer."] : [])
  }

  private func findings(for export: ExportSettings, timeLimit: Duration) -> [String] {
    let top = try? client.attributes(of: [client.facts.root], as: Self.root)[0].get()
    let sample = TreeSample(
      of: export, root: entry(named: "", top ?? FileAttributes(), handle: client.facts.root),
      timeLimit: timeLimit)
    let lines: [String?] = [
      "It is served from \(filer.source) with NFSv\(client.facts.version.rawValue).",
      filer.version == nil
        ? "Set 'filer_version: \(client.facts.version.rawValue)', because filehandles become stale "
          + "if a later start chooses another version." : nil,
      listing(of: export), squashing(in: export), owners, acls, locks, delegations,
    ]
    return lines.compactMap { $0 } + sample.lines
  }

  private func listing(of export: ExportSettings) -> String? {
    guard let file = export.clientsFile else { return nil }
    let paths = filer.port == nil ? options.listExports()?.keys.map(\.normalizedPath) : nil
    guard paths?.contains(where: { filer.path == "/" || $0.hasSuffix(filer.path) }) != true else {
      return nil
    }
    return "The filer does not list its clients, so remove a host from \(file) as well as there."
  }

  private func entry(named name: String, _ found: FileAttributes, handle: NfsFh4)
    -> TreeSample.Entry
  {
    testRoot(on: handle, found)
    var entry = TreeSample.Entry(name: name, mode: found.mode ?? 0, kind: .other)
    if found.type == .NF4REG { entry.kind = .file(bytes: found.size ?? 0) }
    guard found.type == .NF4DIR else { return entry }
    entry.kind = .directory { [self] visit in
      guard let page = try? client.readDirectory(handle, after: 0, verifier: 0, as: Self.root)
      else { return false }
      for child in page.entries {
        guard let handle = child.attributes.filehandle else { continue }
        let name = String(decoding: child.name, as: UTF8.self)
        guard visit(self.entry(named: name, child.attributes, handle: handle)) else { break }
      }
      return true
    }
    return entry
  }

  private func testRoot(on handle: NfsFh4, _ found: FileAttributes) {
    // A squashed root is usually nobody, so access to nobody's files proves nothing.
    let isAnonymous = [found.owner, found.ownerGroup].contains(where: Self.isAnonymous)
    guard let mode = found.mode, found.type != .NF4LNK, !isAnonymous else { return }
    func may(_ right: Access4) -> Bool? {
      (try? client.access(to: [handle], as: Self.root)[0].get())?.0.contains(right)
    }
    if mayRootRead == nil, mode & 0o004 == 0 { mayRootRead = may(.READ) }
    if mayRootWrite == nil, mode & 0o002 == 0 { mayRootWrite = may(.MODIFY) }
  }

  private func squashing(in export: ExportSettings) -> String {
    let effect =
      export.clients.contains { $0.options.squash == .none }
      ? " Entries with 'squash: none' need no_root_squash in its entry for this host." : ""
    switch (mayRootRead, mayRootWrite) {
    case (false?, _): return "The filer squashes root." + effect
    case (true?, _), (nil, true?): return "The filer does not squash root."
    case (nil, false?):
      return "Root may not write at the filer, which squashes root or exports read-only." + effect
    case (nil, nil): return "The sampled files do not show whether the filer squashes root."
    }
  }

  private var owners: String? {
    unknownOwner.map {
      "Warning: this host does not know the owner \($0.debugDescription), so such files seem to "
        + "belong to nobody. Set the filer's domain as Domain in /etc/idmapd.conf, let the filer "
        + "send numbers, or use NFSv3 (--filer-version 3 --force)."
    }
  }

  private var acls: String {
    client.facts.hasACLs
      ? "The filer shows its ACLs."
      : "The filer does not show ACLs. It still decides who may read each file."
  }

  private var locks: String {
    if filer.hasLocalLocks { return "Locks exclude only this server's clients (local_locks)." }
    // With NFSv4, the only obstacle is that the probe has no state_dir.
    guard client.facts.version == .v3, let obstacle = client.obstacleToLocks() else {
      return "Locks are taken at the filer, so they also exclude its other clients."
    }
    return "Warning: locks are refused, because \(obstacle.reason). If only this server's "
      + "clients lock there, set 'local_locks: true' instead."
  }

  private var delegations: String? {
    guard filer.mayDelegate, let other = options.delegatingClient(beside: client) else {
      return nil
    }
    if other !== client { other.shutDown(keepsLocks: false) }
    return "The filer can hide overwrites, so this server takes read delegations of the files that "
      + "peers cache, unless it finds that the filer grants none."
  }
}
