import Foundation
import Glibc
import Lab

/// The files that clients read.
struct Workload: Sendable {
  /// The exported directory, absolute, without symbolic links.
  let root: String
  /// The sorted paths relative to `root`, each starting with `./`.
  private(set) var files: [String] = []
  /// The total size of the files.
  private(set) var byteCount = 0
  /// The number of files of a chosen export that were left out before the size limit was reached,
  /// because they or their directories are not world-readable.
  private(set) var privateFileCount = 0
  private let limitBytes: Int
  /// The sizes of the files to select.
  private let fileSizes: ClosedRange<Int>
  private let device: dev_t
  /// The inode numbers of the selected files.
  private var seen: Set<ino_t> = []

  private static let fileLimit = 20_000

  /// Selects world-readable regular files in name order. Peers serve no others.
  /// - Parameter export: a directory, or nil for the system's libraries.
  /// - Throws: ``LabError`` if the directory does not exist or has no such files.
  init(export: String?, limitBytes: Int) throws {
    let libraries = ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64"]
    let installed = libraries.first { access($0, F_OK) == 0 }
    let path: String = export ?? installed ?? "/usr/lib"
    var details = stat()
    guard stat(path, &details) == 0, details.st_mode & S_IFMT == S_IFDIR,
      let resolved = realpath(path, nil)
    else { throw LabError("--export must be a directory: \(path)") }
    defer { free(resolved) }
    root = String(cString: resolved)
    device = details.st_dev
    self.limitBytes = limitBytes
    // No single library should dominate the workload. With hundreds of tiny ones, the CPU time of
    // their OPENs would be measured instead of the link.
    fileSizes = export == nil ? (128 << 10)...(limitBytes / 4) : 0...limitBytes
    collect(below: ".", isPublic: details.st_mode & 0o005 == 0o005, depth: 0)
    guard !files.isEmpty else {
      throw LabError(
        privateFileCount > 0
          ? "peers serve only world-readable files, and \(root) has none; see chmod -R o+rX"
          : "\(root) has no readable file of at most \(limitBytes >> 20) MiB; "
            + "choose another --export, or raise --megabytes")
    }
    if export == nil { privateFileCount = 0 }
  }

  private mutating func collect(below folder: String, isPublic: Bool, depth: Int) {
    guard depth < 64 else { return }
    let names = (try? FileManager.default.contentsOfDirectory(atPath: root + "/" + folder)) ?? []
    // md5sum would escape a name that contains one of these characters.
    for name in names.sorted() where !name.utf8.contains(where: "\n\r\\".utf8.contains) {
      // Filling the last percent would search the whole tree for tiny files.
      guard files.count < Self.fileLimit, byteCount < limitBytes / 100 * 99 else { return }
      let path = folder + "/" + name
      var details = stat()
      guard lstat(root + "/" + path, &details) == 0 else { continue }
      switch details.st_mode & S_IFMT {
      case S_IFDIR where details.st_dev == device:
        let isOpen = details.st_mode & 0o005 == 0o005
        collect(below: path, isPublic: isPublic && isOpen, depth: depth + 1)
      case S_IFREG where !isPublic || details.st_mode & 0o004 == 0: privateFileCount += 1
      case S_IFREG:
        let size = Int(details.st_size)
        // Count hard-linked files only once.
        guard fileSizes.contains(size), size <= limitBytes - byteCount,
          seen.insert(details.st_ino).inserted
        else { continue }
        files.append(path)
        byteCount += size
      default: continue
      }
    }
  }

  /// The paths as a NUL-terminated list.
  var list: [UInt8] { files.flatMap { Array($0.utf8) + [0] } }

  /// Computes the MD5 checksum of each file on this machine.
  func checksums(on node: Node) async throws -> [String: String] {
    let path = node.network.directory + "/list"
    try Data(list).write(to: URL(fileURLWithPath: path))
    let text = try await node.run(
      ["sh", "-c", "cd \"$0\" && cat \"$1\" | xargs -0 md5sum", root, path],
      within: .seconds(600))
    return Workload.parse(text)
  }

  /// Parses the output of md5sum.
  static func parse(_ text: String) -> [String: String] {
    var sums: [String: String] = [:]
    for line in text.split(separator: "\n") {
      let parts = line.split(separator: " ", maxSplits: 1)
      guard parts.count == 2 else { continue }
      sums[String(parts[1].drop { $0 == " " || $0 == "*" })] = String(parts[0])
    }
    return sums
  }
}
