/// The instructions for one reader process, passed as a JSON file.
public struct ReaderPlan: Codable, Hashable, Sendable {
  /// The address of the MDS.
  public var host: String
  public var port: Int
  /// The directory of the files, relative to the server's root.
  public var exportPath: String
  /// The name of the reader's node, which is unique among the readers.
  public var name: String
  /// The client verifier, which differs between runs.
  public var verifier: UInt64
  /// The path of a `Manifest` in JSON.
  public var manifestPath: String
  /// The number of READs in flight per file.
  public var readAhead: Int
  /// The number of files that are read concurrently.
  public var fileCount: Int
  /// The file that contains the start time, in nanoseconds on the monotonic clock.
  public var startPath: String
  /// The file whose creation signals that measurement is over and the reader may exit.
  public var leavePath: String
  /// The file to which the reader writes its `ReaderProgress`.
  public var progressPath: String

  public init(
    host: String, port: Int, exportPath: String, name: String, verifier: UInt64,
    manifestPath: String, readAhead: Int, fileCount: Int, startPath: String, leavePath: String,
    progressPath: String
  ) {
    self.host = host
    self.port = port
    self.exportPath = exportPath
    self.name = name
    self.verifier = verifier
    self.manifestPath = manifestPath
    self.readAhead = readAhead
    self.fileCount = fileCount
    self.startPath = startPath
    self.leavePath = leavePath
    self.progressPath = progressPath
  }
}

/// A reader's progress, which it writes to a fixed-size file several times a second.
public struct ReaderProgress: Hashable, Sendable {
  /// Whether all files have been read and verified.
  public var isFinished: Bool
  /// The number of bytes read and verified.
  public var byteCount: Int
  public var fileCount: Int

  /// The fixed length of `text`.
  static let textBytes = 48

  public init(isFinished: Bool = false, byteCount: Int = 0, fileCount: Int = 0) {
    self.isFinished = isFinished
    self.byteCount = byteCount
    self.fileCount = fileCount
  }

  /// `reading 123456 7` or `finished 123456 7`, padded with spaces to `textBytes`.
  public var text: String {
    let text = "\(isFinished ? "finished" : "reading") \(byteCount) \(fileCount)"
    return text + String(repeating: " ", count: max(0, Self.textBytes - text.utf8.count))
  }

  /// Parses `text`. Returns nil if it is malformed.
  public init?(_ text: String) {
    let words = text.split(separator: " ")
    guard words.count == 3, words[0] == "reading" || words[0] == "finished",
      let bytes = Int(words[1]), let files = Int(words[2])
    else { return nil }
    self.init(isFinished: words[0] == "finished", byteCount: bytes, fileCount: files)
  }
}
