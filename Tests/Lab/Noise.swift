import Foundation

/// Generates incompressible data. It is in this target because test targets are built without
/// optimization.
public enum Noise {
  /// Writes a file; the same seed gives the same bytes.
  /// - Throws: ``LabError`` if the file cannot be created, or the error of writing to it.
  public static func write(_ byteCount: Int, seed: UInt64, to path: String) throws {
    guard FileManager.default.createFile(atPath: path, contents: nil),
      let file = FileHandle(forWritingAtPath: path)
    else { throw LabError("\(path) cannot be written") }
    defer { try? file.close() }
    var state = seed &* 0x9e37_79b9_7f4a_7c15 &+ 1
    var left = byteCount
    while left > 0 {
      var words = [UInt64](repeating: 0, count: 1 << 17)
      words.withUnsafeMutableBufferPointer { words in
        for index in words.indices {
          // xorshift64
          state ^= state << 13
          state ^= state >> 7
          state ^= state << 17
          words[index] = state
        }
      }
      let piece = words.withUnsafeBytes { Data($0.prefix(left)) }
      try file.write(contentsOf: piece)
      left -= piece.count
    }
  }
}
