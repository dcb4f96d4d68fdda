import Exports

/// Stores how long state from before a restart may remain valid. The recovery database has the same
/// value, but this separate file survives if the database is lost.
struct LeaseFile: Sendable {
  static let fileName = "lease-seconds"
  private let store: DirectoryStateStore

  init(stateDirectory: String) { store = DirectoryStateStore(directory: stateDirectory) }

  /// The stored lease time; nil if the file is missing or incomplete.
  var seconds: UInt32? {
    guard let bytes = try? store.read(Self.fileName), bytes.last == UInt8(ascii: "\n") else {
      return nil
    }
    return UInt32(String(decoding: bytes.dropLast(), as: UTF8.self))
  }

  /// Writes a new value to stable storage. On failure the old one remains.
  func write(_ seconds: UInt32) {
    try? store.replace(Self.fileName, with: Array("\(seconds)\n".utf8))
  }
}
