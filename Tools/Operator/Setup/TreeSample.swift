import Glibc
import Settings

/// A sample of an export's files, which predicts what peers will be unable to serve. It goes by
/// modes only, so it misses files that are private because of an ACL.
struct TreeSample {
  private typealias Counts = (files: Int, bytes: Double)

  private let export: ExportSettings
  private let isFiler: Bool
  /// Whether root may read, and write, the first sampled entry whose mode denies that to others.
  private var mayRootRead: Bool?
  private var mayRootWrite: Bool?
  private var unlistedCount = 0
  private var (all, excluded, closed): (Counts, Counts, Counts) = ((0, 0), (0, 0), (0, 0))

  /// Visits directories in random order, so that no single subtree fills the sample.
  init(
    of export: ExportSettings, isFiler: Bool = false, entryLimit: Int = 20_000, timeLimit: Duration
  ) {
    self.export = export
    self.isFiler = isFiler
    let deadline = ContinuousClock.now + timeLimit
    let mode = LocalHost.status(of: export.path)
    var pending = [(path: "", isOpen: (mode?.st_mode ?? 0) & 0o111 == 0o111)]
    var remaining = entryLimit
    if let mode { testRoot(on: "", mode) }
    while remaining > 0, .now < deadline, let index = pending.indices.randomElement() {
      let (directory, isOpen) = pending.remove(at: index)
      guard let stream = opendir(export.path + "/" + directory) else {
        unlistedCount += 1
        continue
      }
      defer { closedir(stream) }
      for _ in 0..<min(remaining, 500) {
        guard .now < deadline, let entry = readdir(stream) else { break }
        let start = UnsafeRawPointer(entry) + (MemoryLayout<dirent>.offset(of: \.d_name) ?? 0)
        let name = String(cString: start.assumingMemoryBound(to: CChar.self))
        var status = stat()
        guard name != ".", name != "..",
          fstatat(dirfd(stream), name, &status, AT_SYMLINK_NOFOLLOW) == 0
        else { continue }
        remaining -= 1
        testRoot(on: directory + name, status)
        if status.st_mode & S_IFMT == S_IFDIR {
          pending.append((directory + name + "/", isOpen && status.st_mode & 0o111 == 0o111))
        } else if status.st_mode & S_IFMT == S_IFREG {
          let isPublic = isOpen && status.st_mode & 0o444 == 0o444 || export.squashesAll
          add(directory + name, bytes: UInt64(clamping: status.st_size), isPublic: isPublic)
        }
      }
    }
  }

  /// Asks the filer for root's rights, which changes nothing there.
  private mutating func testRoot(on name: String, _ status: stat) {
    // What belongs to the usual anonymous user or group proves nothing.
    guard isFiler, status.st_mode & S_IFMT != S_IFLNK, status.st_uid != 65534,
      status.st_gid != 65534
    else { return }
    let path = export.path + "/" + name
    if mayRootRead == nil, status.st_mode & 0o004 == 0 { mayRootRead = access(path, R_OK) == 0 }
    if mayRootWrite == nil, status.st_mode & 0o002 == 0 { mayRootWrite = access(path, W_OK) == 0 }
  }

  private var squashing: String {
    let effect =
      " With --private (serve.private), peers still share the private files that users open, but "
      + "'p2pnfs warm' cannot read them."
    switch (mayRootRead, mayRootWrite) {
    case (false?, _): return "The filer squashes root." + effect
    case (true?, _), (nil, true?): return "The filer does not squash root."
    case (nil, false?): return "The filer squashes root, or its export is read-only." + effect
    case (nil, nil): return "The sampled files do not show whether the filer squashes root."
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
      + "root cannot list. Peers serve such files only with --private (serve.private)."
    let lines: [String?] = [
      isFiler ? squashing : nil,
      unlistedCount > 0 ? unlisted : nil,
      refusal(
        closed,
        "not every user may read them. With --private (serve.private) peers serve them, and "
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
