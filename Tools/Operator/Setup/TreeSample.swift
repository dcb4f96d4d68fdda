import Glibc
import Settings

/// A sample of an export's files, which predicts what peers will be unable to serve. It goes by
/// modes only, so it misses files that are private because of an ACL.
struct TreeSample {
  /// An object in the tree.
  struct Entry {
    enum Kind {
      case file(bytes: UInt64)
      /// Lists entries until `visit` returns false, and returns whether root may list them.
      case directory((_ visit: (Entry) -> Bool) -> Bool)
      case other
    }

    var name: String
    var mode: UInt32
    var kind: Kind
  }

  private typealias Counts = (files: Int, bytes: Double)

  private let export: ExportSettings
  private var unlistedCount = 0
  private var (all, excluded, closed): (Counts, Counts, Counts) = ((0, 0), (0, 0), (0, 0))

  /// Visits directories in random order, so that no single subtree fills the sample.
  /// - Parameter root: nil for the export's local directory.
  init(
    of export: ExportSettings, root: Entry? = nil,
    entryLimit: Int = 20_000, timeLimit: Duration
  ) {
    self.export = export
    let deadline = ContinuousClock.now + timeLimit
    let root = root ?? Entry("", at: export.path, LocalHost.status(of: export.path) ?? stat())
    var pending = [(path: "", entry: root, isAboveOpen: true)]
    var remaining = entryLimit
    while remaining > 0, .now < deadline, let index = pending.indices.randomElement() {
      let (path, directory, isAboveOpen) = pending.remove(at: index)
      guard case .directory(let list) = directory.kind else { continue }
      let isOpen = isAboveOpen && directory.mode & 0o111 == 0o111
      let end = max(0, remaining - 500)
      let isListed = list { entry in
        switch entry.kind {
        case .directory: pending.append((path + entry.name + "/", entry, isOpen))
        case .file(let bytes):
          let isPublic = isOpen && entry.mode & 0o444 == 0o444 || export.squashesAll
          add(path + entry.name, bytes: bytes, isPublic: isPublic)
        case .other: break
        }
        remaining -= 1
        return remaining > end && .now < deadline
      }
      if !isListed { unlistedCount += 1 }
    }
  }

  private mutating func add(_ path: String, bytes: UInt64, isPublic: Bool) {
    func grown(_ counts: Counts) -> Counts { (counts.files + 1, counts.bytes + Double(bytes)) }
    all = grown(all)
    if !export.serve.allows(path, bytes: bytes) {
      excluded = grown(excluded)
    } else if !isPublic, !export.serve.privateFiles {
      closed = grown(closed)
    }
  }

  /// What peers cannot serve, and the options that change it.
  var lines: [String] {
    func refusal(_ counts: Counts, _ reason: String) -> String? {
      let (files, bytes) = (
        100 * counts.files / max(1, all.files), counts.bytes / max(1, all.bytes)
      )
      return counts.files == 0
        ? nil
        : "Peers cannot serve \(counts.files) of \(all.files) sampled files (\(files)% of the "
          + "files, \(Int(100 * bytes))% of the bytes): \(reason)"
    }
    let unlisted =
      "The sample omits \(unlistedCount) \(unlistedCount == 1 ? "directory" : "directories") that "
      + "root cannot list."
      + (export.serve.privateFiles
        ? "" : " Peers serve such files only with --private (serve.private).")
    let lines: [String?] = [
      unlistedCount > 0 ? unlisted : nil,
      refusal(
        closed,
        "not every user may read them."
          + " With --private (serve.private) peers serve them, and "
          + "store them unencrypted on the nodes' cache disks."),
      refusal(excluded, "serve.include, serve.exclude or serve.max_size excludes them."),
      all.files > 0 && closed.files + excluded.files == 0
        ? "Peers can serve all sampled files (\(all.files))." : nil,
      export.serve.metadata
        ? nil
        : "Every lookup and open goes to this server. --metadata (serve.metadata) changes that.",
    ]
    return lines.compactMap { $0 }
  }
}

extension TreeSample.Entry {
  /// Describes an object of a local file system.
  fileprivate init(_ name: String, at path: String, _ status: stat) {
    self.init(name: name, mode: status.st_mode, kind: .other)
    if mode & S_IFMT == S_IFREG { kind = .file(bytes: UInt64(clamping: status.st_size)) }
    guard mode & S_IFMT == S_IFDIR else { return }
    kind = .directory { visit in
      guard let stream = opendir(path) else { return false }
      defer { closedir(stream) }
      while let entry = readdir(stream) {
        let start = UnsafeRawPointer(entry) + (MemoryLayout<dirent>.offset(of: \.d_name) ?? 0)
        let name = String(cString: start.assumingMemoryBound(to: CChar.self))
        var status = stat()
        guard name != ".", name != "..",
          fstatat(dirfd(stream), name, &status, AT_SYMLINK_NOFOLLOW) == 0
        else { continue }
        guard visit(Self(name, at: path + "/" + name, status)) else { break }
      }
      return true
    }
  }
}
