import Glibc
import Support

/// Generates incompressible files whose content is determined by a seed.
public enum RandomFiles {
  /// An error creating a file.
  public struct Failure: Error, CustomStringConvertible {
    public let description: String
  }

  private static let filesPerDirectory = 1000

  /// Creates files under `directory`, 1,000 per subdirectory.
  /// - Throws: `Failure` if a file cannot be written.
  public static func make(_ sizes: [Int], seed: UInt64, in directory: String) throws {
    var generator = SplitMix64(seed: seed)
    var buffer = [UInt64](repeating: 0, count: 1 << 15)
    for (index, size) in sizes.enumerated() {
      let folder = directory + "/d\(index / filesPerDirectory)"
      if index % filesPerDirectory == 0, mkdir(folder, 0o755) != 0, errno != EEXIST {
        throw Failure(description: "\(folder): \(String(cString: strerror(errno)))")
      }
      let path = folder + "/f\(index % filesPerDirectory)"
      let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
      guard descriptor >= 0 else {
        throw Failure(description: "\(path): \(String(cString: strerror(errno)))")
      }
      defer { close(descriptor) }
      var left = size
      while left > 0 {
        for word in buffer.indices { buffer[word] = generator.next() }
        let count = buffer.withUnsafeBytes {
          write(descriptor, $0.baseAddress, min(left, $0.count))
        }
        guard count > 0 else {
          throw Failure(description: "\(path): \(String(cString: strerror(errno)))")
        }
        left -= count
      }
    }
  }
}
