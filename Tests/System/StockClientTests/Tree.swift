import Foundation
import Glibc
import Lab

/// A directory tree to export. It has copies of the host's files, with their owners and times, and
/// examples of unusual kinds of files.
struct Tree: Sendable {
  /// The absolute path.
  let path: String
  /// The number of regular files.
  let fileCount: Int
  /// The total size of the regular files. Hard-linked files count once.
  let byteCount: Int
  /// The part of `byteCount` in files that are small enough to come from the MDS when they are
  /// first read (`placement.first_read_bytes`). It depends on the packages installed on the host.
  let smallFileBytes: Int

  /// The bytes that a client reads through a peer even if it is the first to read the tree.
  var largeFileBytes: Int { byteCount - smallFileBytes }

  private static let firstReadLimit = 16 << 10

  /// Copies files from /usr in name order, and generates more if there are too few.
  /// - Parameters:
  ///   - path: the directory to create.
  ///   - fileCount: the minimum number of files.
  ///   - byteCount: the minimum total size.
  static func build(
    at path: String, fileCount: Int, byteCount: Int, on node: Node
  ) async throws -> Tree {
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    let chosen = choose(fileCount: fileCount, byteCount: byteCount)
    let list = path + ".list"
    try Data(chosen.paths.flatMap { Array($0.utf8) + [0] }).write(to: URL(fileURLWithPath: list))
    // In a user namespace, ownership can be preserved only for the user's own files.
    try await node.run(
      [
        "sh", "-c",
        """
        cd / && if chown 1:1 "$1" 2>/dev/null; then own=; else own=--no-preserve=ownership; fi
        xargs -0 cp -a $own --parents -t "$0" < "$1"
        """, path, list,
      ], within: .seconds(120))
    try makeRest(
      in: path + "/made", fileCount: fileCount - chosen.paths.count,
      byteCount: byteCount - chosen.byteCount)
    try await makeOddities(in: path + "/odd", nameCount: fileCount / 5, on: node)
    // Delayed allocation would otherwise change the output of stat(1) during the test.
    try await node.run(["sync", "-f", path], within: .seconds(120))
    return try measure(path)
  }

  private static let roots = [
    "/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib/uml", "/usr/lib/python3",
    "/usr/lib/gcc", "/usr/share",
  ]

  private static func choose(
    fileCount: Int, byteCount: Int
  ) -> (paths: [String], byteCount: Int) {
    var small: [(path: String, size: Int)] = []
    var large: [(path: String, size: Int)] = []
    var largeBytes = 0
    let sizeLimit = byteCount / 8
    for root in roots {
      let isEnough = !visitFiles(in: root) { path, size in
        if size < 65536 {
          small.append((path, size))
        } else if size <= sizeLimit {
          large.append((path, size))
          largeBytes += size
        }
        let lacksLarge = large.count < fileCount || largeBytes < 2 * byteCount
        return small.count < fileCount || lacksLarge && sizeLimit >= 2 * 65536
      }
      if isEnough { break }
    }
    var paths: [String] = []
    var bytes = 0
    // As in most trees, seven of eight files are small, and the others hold nearly all bytes.
    for file in small.prefix(fileCount * 7 / 8) {
      guard bytes < byteCount / 4 else { break }
      paths.append(file.path)
      bytes += file.size
    }
    for file in large {
      guard bytes < byteCount || paths.count < fileCount else { break }
      guard bytes + file.size <= byteCount * 11 / 10 else { continue }
      paths.append(file.path)
      bytes += file.size
    }
    return (paths, bytes)
  }

  /// Calls `visit` with each file that may be copied and its size, for as long as it returns true.
  /// - Returns: whether the walk reached its end.
  private static func visitFiles(
    in folder: String, depth: Int = 0, _ visit: (String, Int) -> Bool
  ) -> Bool {
    let names = depth < 64 ? try? FileManager.default.contentsOfDirectory(atPath: folder) : nil
    return (names ?? []).sorted().allSatisfy { name in
      let path = folder + "/" + name
      var details = stat()
      guard lstat(path, &details) == 0 else { return true }
      switch details.st_mode & S_IFMT {
      // The copy keeps a directory's mode, and the clients' root is squashed.
      case S_IFDIR where details.st_mode & 0o005 == 0o005:
        return visitFiles(in: path, depth: depth + 1, visit)
      // Skip hard-linked files, which would be counted and copied only once.
      case S_IFREG where details.st_mode & 0o004 != 0 && details.st_nlink == 1:
        return visit(path, Int(details.st_size))
      default: return true
      }
    }
  }

  private static func makeRest(in folder: String, fileCount: Int, byteCount: Int) throws {
    guard fileCount > 0 || byteCount > 0 else { return }
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    let count = max(fileCount, byteCount / (1 << 20) + 1)
    for number in 0..<count {
      try Noise.write(
        max(1, byteCount / count + 1), seed: UInt64(number), to: "\(folder)/\(number)")
    }
  }

  /// Creates hard and symbolic links, and files with unusual names, modes, sizes, times and, if
  /// permitted, owners.
  /// - Parameter nameCount: the number of empty files in one large directory.
  private static func makeOddities(
    in folder: String, nameCount: Int, on node: Node
  ) async throws {
    try FileManager.default.createDirectory(
      atPath: folder + "/empty", withIntermediateDirectories: true)
    try Noise.write(700_001, seed: 7, to: folder + "/noise")
    try await node.run(
      [
        "sh", "-ec",
        """
        cd "$0"
        : > nothing
        truncate -s 3000000 hole; printf end >> hole
        ln -s noise link; ln -s /nowhere dangling; ln -s "$(printf 'x%.0s' $(seq 1000))" long
        ln noise second; ln noise third
        mkfifo fifo
        printf 1 > 'a b'; printf 2 > 'Größe µ 漢字'; printf 3 > "quote'\\"\\$"
        printf 4 > "$(printf 'n%.0s' $(seq 255))"
        mkdir many; (cd many; seq 1 "$1" | xargs touch)
        printf set > modes; chmod 4755 modes; mkdir sticky; chmod 1777 sticky
        mkdir group; chmod 2775 group
        touch -d '1970-01-01 00:00:01.000000001 UTC' nothing
        touch -d '2037-12-31 23:59:59.999999999 UTC' hole
        touch -h -d '2001-02-03 04:05:06.789012345 UTC' link
        touch -d '1999-12-31 23:59:59.5 UTC' empty sticky
        if chown 1234:2345 noise 2>/dev/null; then
          chown -h 60001:4294967294 link; chown 4000000000:1 hole; chown 65534:65534 group
          chmod 640 noise; chmod o+r noise
        fi
        """, folder, "\(max(1, nameCount))",
      ])
  }

  private static func measure(_ path: String) throws -> Tree {
    guard let entries = FileManager.default.enumerator(atPath: path) else {
      throw LabError("\(path) cannot be read")
    }
    var (files, bytes, smallBytes) = (0, 0, 0)
    var inodes: Set<UInt> = []
    for case let name as String in entries {
      var details = stat()
      guard lstat(path + "/" + name, &details) == 0, details.st_mode & S_IFMT == S_IFREG else {
        continue
      }
      files += 1
      guard inodes.insert(details.st_ino).inserted else { continue }
      bytes += Int(details.st_size)
      if details.st_size <= firstReadLimit { smallBytes += Int(details.st_size) }
    }
    return Tree(path: path, fileCount: files, byteCount: bytes, smallFileBytes: smallBytes)
  }
}

/// A file of random data that a test needs in addition to the tree.
struct MadeFile: Sendable {
  /// The path relative to the export.
  var path: String
  var byteCount: Int
  var mode: mode_t = 0o644

  func make(in exportPath: String) throws {
    let target = exportPath + "/" + path
    try FileManager.default.createDirectory(
      atPath: (target as NSString).deletingLastPathComponent, withIntermediateDirectories: true)
    let seed = path.utf8.reduce(UInt64(byteCount)) { $0 &* 31 &+ UInt64($1) }
    try Noise.write(byteCount, seed: seed, to: target)
    guard chmod(target, mode) == 0 else { throw LabError("cannot set mode \(mode) on \(target)") }
  }
}
