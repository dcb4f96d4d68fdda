import Foundation

/// A file that a command writes when its work is done.
package struct OutputFile {
  package var path: String

  package init(path: String) { self.path = path }

  /// Whether the path is a regular file or does not exist yet. A pipe or `/dev/stdout` must not be
  /// replaced by a rename.
  private var isPlain: Bool {
    let type = try? FileManager.default.attributesOfItem(atPath: path)[.type] as? FileAttributeType
    return type == nil || type == .typeRegular
  }

  /// Exits if the file is not writable. Call this before starting a long run.
  package func check() throws {
    let files = FileManager.default
    var isFolder: ObjCBool = false
    let isThere = files.fileExists(atPath: path, isDirectory: &isFolder)
    let folder = URL(fileURLWithPath: path).deletingLastPathComponent().path
    guard !(isThere && isFolder.boolValue), files.isWritableFile(atPath: isPlain ? folder : path)
    else {
      printError("\(programName): \(path): expected a file in a writable directory")
      throw Exit.failed
    }
  }

  /// Exits unless every path that is not nil is writable.
  package static func check(_ paths: String?...) throws {
    for case let path? in paths { try OutputFile(path: path).check() }
  }

  /// Writes the file atomically. Prints the error and exits on failure.
  package func write(_ bytes: some Sequence<UInt8>) throws {
    do {
      try Data(bytes).write(to: URL(fileURLWithPath: path), options: isPlain ? .atomic : [])
    } catch {
      printError("\(programName): \(path): cannot be written: \(error.localizedDescription)")
      throw Exit.failed
    }
  }
}
