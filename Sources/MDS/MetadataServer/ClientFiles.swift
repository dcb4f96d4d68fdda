import Settings
import Telemetry

extension Problem.Kind {
  static let clientsFileUnusable = Self(
    "clients_file_unusable",
    summary: "the file in clients_from cannot be used, or some of its entries cannot",
    remedy: "correct the file; it needs no reload")
  static let clientsFileOutdated = Self(
    "clients_file_outdated",
    summary: "the filer no longer lists some clients of clients_from, so their hosts are refused",
    remedy: "copy the filer's exports file again")
}

/// What is known about the files in `clients_from`, and about the clients that their filers list.
struct ClientFiles: Equatable, Sendable {
  /// The clients of each directory, by the filer's host.
  typealias Lists = [String: [String: [String]]]

  /// The contents of each file, or the reason why it cannot be read.
  private var contents: [String: Result<ExportsFile, ConfigurationError>] = [:]
  var lists = Lists()

  /// Keeps the part of a filer's list that may concern some exports. A directory that is missing
  /// keeps its last clients, because mountd lists nothing while its server is being stopped.
  mutating func record(_ list: [String: [String]], of host: String, for filers: [FilerSettings]) {
    let paths = filers.filter { $0.host == host }.map(\.path)
    let new = Dictionary(list.map { ($0.key.normalizedPath, $0.value) }) { $0 + $1 }
    // An NFSv4 path lacks the directory that is the filer's root.
    lists[host] = new.merging(lists[host] ?? [:]) { new, _ in new }.filter { entry in
      paths.contains { $0 == "/" || entry.key.hasSuffix($0) }
    }
    lists = lists.filter { entry in filers.contains { $0.host == entry.key } }
  }

  /// Reads the files of some exports, and blocks meanwhile.
  mutating func read(for exports: [ExportSettings]) {
    contents = [:]
    for file in Set(exports.compactMap(\.clientsFile)) {
      contents[file] = Result { () throws(ConfigurationError) in try ExportsFile.followed(file) }
    }
  }

  /// Makes the files unusable that have other contents in `other`.
  mutating func refuse(changesIn other: ClientFiles, because reason: String) {
    for (file, result) in other.contents where result != contents[file] {
      contents[file] = .failure(ExportsFile.failure(file, nil, reason))
    }
  }

  /// Gives exports the clients of their files. It blocks on their file systems.
  ///
  /// The clients of an export wait while its file is unusable, because the unreadable text may have
  /// removed one of them.
  /// - Parameter previous: the last result, with the exports that the files have added.
  func applied(to configured: [ExportSettings], after previous: [ExportSettings]) -> (
    exports: [ExportSettings], faults: [Problem]
  ) {
    var (exports, faults) = (configured, [Problem]())
    for (file, result) in contents.sorted(by: { $0.key < $1.key }) {
      let own = exports.indices.filter { exports[$0].clientsFile == file }
      let table: KernelExports
      do throws(ConfigurationError) {
        table = KernelExports(try result.get().entries())
      } catch {
        let known = Set(exports.map(\.pseudo))
        exports += previous.filter { $0.clientsFile == file && !known.contains($0.pseudo) }
        for index in exports.indices where exports[index].clientsFile == file {
          exports[index].isSuspended = true
        }
        faults.append(Problem(.clientsFileUnusable, subject: "clients_from", detail: "\(error)"))
        continue
      }
      for index in own {
        guard let filer = exports[index].filer else { continue }
        exports[index] = table.admitting(exports[index])
        let list = lists[filer.host] ?? [:]
        let listed = table.path(of: filer).flatMap { list[$0] } ?? list[filer.path] ?? []
        if let missing = Self.restrict(&exports[index], to: listed) {
          faults.append(Problem(.clientsFileOutdated, subject: file, detail: "\(missing)"))
        }
      }
      if own.contains(where: { exports[$0].filer == nil }) {
        exports = table.resolved().applied(to: exports) {
          $0.clientsFile == file && $0.filer == nil
        }
      }
      for export in own.map({ exports[$0] }) {
        let absence = export.clients.isEmpty ? "it admits no host to \(export.path)" : nil
        guard let fault = table.refusal(for: export) ?? absence else { continue }
        faults.append(Problem(.clientsFileUnusable, subject: export.pseudo, detail: fault))
      }
    }
    return (exports, faults)
  }

  /// Returns the hosts in a filer's list; nil if it admits all.
  static func patterns(in list: [String], networks: [CIDR] = []) -> [ClientPattern]? {
    // ONTAP lists "(everyone)", and an entry for a flavor admits every host.
    let isOpen = list.contains { $0 == "*" || $0.hasPrefix("(") || $0.hasPrefix("gss/") }
    guard !list.isEmpty, !isOpen else { return nil }
    return list.compactMap { text -> ClientPattern? in
      // FreeBSD lists a network without its mask.
      let range = CIDR(masking: text) ?? networks.first { "\($0.network)" == text }
      return range.map(ClientPattern.range) ?? ClientPattern(text)
    }
  }

  /// Limits an export to the clients that its filer lists.
  /// - Returns: the first of its entries that the list lacks.
  private static func restrict(_ export: inout ExportSettings, to list: [String]) -> ClientPattern?
  {
    let own = export.clients.map(\.host)
    guard let listed = patterns(in: list, networks: own.flatMap(\.ranges)) else { return nil }
    let patterns = Set(listed)
    let missing = own.filter { pattern in
      guard case .range(let range) = pattern else { return !patterns.contains(pattern) }
      return !range.enclosing.contains { patterns.contains(.range($0)) }
    }
    guard !missing.isEmpty else { return nil }
    export.listedHosts = listed
    // Linux omits a host name that a listed range or netgroup covers.
    return missing.first { if case .name = $0 { false } else { true } }
  }
}
