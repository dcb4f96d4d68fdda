import BlockCache
import Glibc
import LoadGenerator
import NIOCore

/// Measures the CPU time to decompress a file's blocks, without disk or network I/O. This is the
/// lower bound for serving compressed blocks on this machine.
public struct DecompressionCost: Sendable {
  private let blocks: [StoredBlock]

  /// - Parameter path: a file, which is compressed in blocks of the default size.
  /// - Throws: if the file cannot be read.
  public init(path: String) throws {
    let copy = try FileCopy(path: path)
    let blockBytes = 256 << 10
    blocks = withExtendedLifetime(copy) {
      stride(from: 0, to: copy.bytes.count, by: blockBytes).map { start in
        .compressing(ByteBuffer(bytes: copy.bytes[start...].prefix(blockBytes)))
      }
    }
  }

  /// Returns the CPU seconds per 10^9 uncompressed bytes, as the median of `rounds` passes. Blocks
  /// the calling thread.
  public func measure(rounds: Int) throws -> Figure {
    var plain = ByteBuffer()
    let plainBytes = blocks.reduce(0) { $0 + $1.plainBytes }
    let seconds = try (0..<rounds).map { _ in
      let start = Self.threadNanoseconds()
      for block in blocks {
        plain.clear()
        try block.decompress(into: &plain)
      }
      return Double(Self.threadNanoseconds() - start) / Double(plainBytes)
    }
    let spread = Spread(seconds)
    var figure = Figure(
      "unpack_seconds", "LZ4 decompression alone, CPU time per GB",
      spread?.median, .seconds)
    figure.noise = spread?.noise
    return figure
  }

  private static func threadNanoseconds() -> Int {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return time.tv_sec * 1_000_000_000 + time.tv_nsec
  }
}
