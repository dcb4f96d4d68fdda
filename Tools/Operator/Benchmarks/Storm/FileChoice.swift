import Glibc
import Terminal

/// The files of an exported directory that a storm reads.
public struct FileChoice: Hashable, Sendable {
  /// The directory's absolute path, with symbolic links resolved.
  public let root: String
  /// The paths relative to `root`, in reading order.
  public let paths: [String]
  /// The total size of the files.
  public let byteCount: Int
  /// The latest ctime of any of the files, in seconds since 1970.
  public let lastChangeSeconds: Int

  /// The reason why no files could be selected.
  public struct Failure: Error, CustomStringConvertible {
    public let description: String
  }

  /// The order in which files are selected.
  public enum Order: Sendable {
    case name
    case largestFirst
  }

  /// The maximum directory depth to search.
  private static let depthLimit = 64
  /// The maximum number of files to consider.
  private static let candidateLimit = 1_000_000

  /// Selects world-readable regular files up to a total of `limitBytes`. A file with several hard
  /// links is selected once.
  /// - Throws: `Failure` if the directory does not exist or contains no suitable file.
  public init(below path: String, order: Order, limitBytes: Int) throws {
    guard let resolved = realpath(path, nil) else {
      throw Failure(description: "\(path): \(String(cString: strerror(errno)))")
    }
    defer { free(resolved) }
    let root = String(cString: resolved)
    var candidates: [Candidate] = []
    var seen: Set<ino_t> = []
    Self.collect(below: "", of: root, depth: 0, into: &candidates, seen: &seen)
    switch order {
    case .name: break
    case .largestFirst:
      candidates.sort { $0.size != $1.size ? $0.size > $1.size : $0.path < $1.path }
    }
    var paths: [String] = []
    var total = 0
    var lastChange = 0
    for candidate in candidates where candidate.size <= limitBytes - total {
      paths.append(candidate.path)
      total += candidate.size
      lastChange = max(lastChange, candidate.changeSeconds)
    }
    guard !paths.isEmpty else {
      throw Failure(
        description: "\(root): no world-readable file with a size of at most"
          + " \(Quantity.bytes(limitBytes))")
    }
    self.root = root
    self.paths = paths
    byteCount = total
    lastChangeSeconds = lastChange
  }

  /// The usual system library directories.
  public static let libraryRoots = [
    "/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib",
  ]

  private struct Candidate {
    var path: String
    var size: Int
    var changeSeconds: Int
  }

  private static func collect(
    below folder: String, of root: String, depth: Int, into found: inout [Candidate],
    seen: inout Set<ino_t>
  ) {
    guard depth < depthLimit, let directory = opendir(root + "/" + folder) else { return }
    defer { closedir(directory) }
    var names: [String] = []
    while let entry = readdir(directory) {
      let name = withUnsafePointer(to: &entry.pointee.d_name) {
        $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(validatingCString: $0) }
      }
      guard let name, name != ".", name != ".." else { continue }
      names.append(name)
    }
    for name in names.sorted() where found.count < candidateLimit {
      let path = folder.isEmpty ? name : folder + "/" + name
      var details = stat()
      guard lstat(root + "/" + path, &details) == 0 else { continue }
      switch details.st_mode & S_IFMT {
      case S_IFDIR where details.st_mode & 0o005 == 0o005:
        collect(below: path, of: root, depth: depth + 1, into: &found, seen: &seen)
      case S_IFREG where details.st_mode & 0o004 != 0 && details.st_size > 0:
        guard seen.insert(details.st_ino).inserted else { continue }
        found.append(
          Candidate(
            path: path, size: Int(details.st_size), changeSeconds: Int(details.st_ctim.tv_sec)))
      default: continue
      }
    }
  }
}
