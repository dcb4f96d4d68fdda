import Foundation
import Testing

extension Cluster {
  /// Flips bits throughout the peer's cache files.
  /// - Returns: the cache files, open for writing.
  func spoiledCacheFiles() throws -> [FileHandle] {
    let cache = directory + "/cache"
    let files = try FileManager.default.subpathsOfDirectory(atPath: cache)
      .map { cache + "/" + $0 }
      .filter { (try? Data(contentsOf: URL(fileURLWithPath: $0)).count) ?? 0 > 8192 }
    #expect(!files.isEmpty)
    return try files.map { path in
      let file = try FileHandle(forUpdating: URL(fileURLWithPath: path))
      let size = try file.seekToEnd()
      for offset in stride(from: size / 9, to: size, by: Int(size) / 7) {
        try file.seek(toOffset: offset)
        let byte = try file.read(upToCount: 1)?.first ?? 0
        try file.seek(toOffset: offset)
        try file.write(contentsOf: [byte ^ 0x10])
      }
      return file
    }
  }
}
