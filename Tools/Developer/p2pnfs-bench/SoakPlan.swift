import Benchmarks
import Foundation
import Glibc
import Lab
import Support
import Terminal

/// The files of a soak run, and which client reads them when. A file is known by its number.
struct SoakPlan: Sendable {
  static let tenths = 10
  static let nodeCount = 2
  /// Files that one userspace client has open at a time.
  static let workers = 16
  static let fileBytes = 4096
  private static let filesPerDirectory = 1000

  let files: Int
  let revocations: Int
  let descriptors: Int
  let isShort: Bool

  private static var jobs: Int { tenths * nodeCount }
  private var filesPerJob: Int { (files + Self.jobs - 1) / Self.jobs }
  private var filesPerStockJob: Int { isShort ? 40 : 250 }
  private var firstStockFile: Int { Self.workers + Self.jobs * filesPerJob }
  var totalFiles: Int { firstStockFile + Self.jobs * filesPerStockJob }

  /// One open, read and close.
  struct Visit: Sendable {
    var file: Int
    /// Without a delegation, as with O_DIRECT, so that the CLOSE revokes the peer's grant.
    var isDirect = false
  }

  /// Returns the work of each worker of a node's userspace client in one tenth of the run. A worker
  /// reads new files, some that the other node read in the previous tenth, and its hot file. No two
  /// workers share a file.
  func visits(tenth: Int, node: Int) -> [[Visit]] {
    let rounds = (revocations + Self.jobs * Self.workers - 1) / (Self.jobs * Self.workers)
    return (0..<Self.workers).map { worker in
      let offsets = Array(stride(from: worker, to: filesPerJob, by: Self.workers))
      var visits: [Visit] = []
      for (step, offset) in offsets.enumerated() {
        visits.append(Visit(file: firstFile(tenth: tenth, node: node) + offset))
        if tenth > 0, step % 10 == 0 {
          visits.append(Visit(file: firstFile(tenth: tenth - 1, node: 1 - node) + offset))
        }
        let due = rounds * (step + 1) / offsets.count - rounds * step / offsets.count
        visits += Array(repeating: Visit(file: worker, isDirect: true), count: due)
      }
      return visits
    }
  }

  private func firstFile(tenth: Int, node: Int) -> Int {
    Self.workers + (tenth * Self.nodeCount + node) * filesPerJob
  }

  /// Returns the files that a node's stock client reads in one tenth of the run: new files, and
  /// those that the other node read before.
  func stockFiles(tenth: Int, node: Int) -> [Int] {
    func range(_ tenth: Int, _ node: Int) -> [Int] {
      let first = firstStockFile + (tenth * Self.nodeCount + node) * filesPerStockJob
      return Array(first..<first + filesPerStockJob)
    }
    return range(tenth, node) + (tenth > 0 ? range(tenth - 1, 1 - node) : [])
  }

  static func directory(of file: Int) -> String { "d\(file / filesPerDirectory)" }
  static func name(of file: Int) -> String { "f\(file)" }
  static func path(of file: Int) -> String { directory(of: file) + "/" + name(of: file) }

  /// Returns a file's contents, which are incompressible and different for each file.
  static func content(of file: Int) -> [UInt8] {
    var generator = SplitMix64(seed: UInt64(file))
    var words = [UInt64](repeating: 0, count: fileBytes / 8)
    var index = 0
    while index < words.count {
      words[index] = generator.next()
      index += 1
    }
    return words.withUnsafeBytes { Array($0) }
  }

  /// Creates all files, and the directory `out` for the files that clients write.
  func makeFiles(in root: String, _ progress: ProgressLine) throws {
    try FileManager.default.createDirectory(
      atPath: root + "/out", withIntermediateDirectories: true)
    for file in 0..<totalFiles {
      if file % Self.filesPerDirectory == 0 {
        try Task.checkCancellation()
        progress.show("Creating files: \(file) of \(totalFiles)")
        mkdir(root + "/" + Self.directory(of: file), 0o755)
      }
      let path = root + "/" + Self.path(of: file)
      let descriptor = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o644)
      defer { if descriptor >= 0 { close(descriptor) } }
      guard descriptor >= 0,
        write(descriptor, Self.content(of: file), Self.fileBytes) == Self.fileBytes
      else { throw LabError("cannot write \(path): \(String(cString: strerror(errno)))") }
    }
    // Flush now, or writeback would compete with the first part of the run.
    if !isShort { sync() }
  }
}
