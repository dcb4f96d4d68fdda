import Settings

/// The `files` section of a scenario. Files are listed, generated from the seed, or derived from
/// recorded reads.
public struct FilePlan: Hashable, Sendable {
  /// The parameters of randomly generated files.
  public struct Generator: Hashable, Sendable {
    /// The distribution of file sizes.
    public enum Distribution: String, CaseIterable, Hashable, Sendable {
      /// All files have the size `min_size`.
      case fixed
      /// All sizes are equally likely.
      case uniform
      /// All orders of magnitude are equally likely, as with libraries.
      case logarithmic
    }

    /// The number of files.
    public var count: Int
    /// The size distribution, `fixed` by default.
    public var distribution: Distribution
    /// The minimum file size.
    public var minBytes: Int
    /// The maximum file size, at least ``minBytes``.
    public var maxBytes: Int
    /// The ratio of uncompressed to stored size.
    public var compressionRatio: Double
  }

  /// The uncompressed block size, a power of two from 64 KiB to 1 MiB.
  public var blockBytes: Int
  /// The explicitly listed files, which come first.
  public var list: [FileSet.File]
  /// The generator for additional files, which follow the listed ones.
  public var generator: Generator?
  /// The recorded reads. Files that they name are added to `list` if they are missing.
  var reads: [RecordedRead]

  static let keys = ["block_bytes", "list", "generate", "trace", "trace_compresses"]
  /// The maximum number of files.
  static let fileLimit = 1_000_000
  /// The maximum number of blocks.
  static let blockLimit = 1 << 24

  /// - Parameter recording: the reads embedded in the scenario file, if any.
  init(
    _ section: Section, file: String, peerCount: Int, recording: Recording? = nil,
    _ traceLog: TraceLog
  ) {
    blockBytes =
      section.optional("block_bytes", .powerOfTwoBytes(64 << 10...1 << 20)) ?? 256 << 10
    list = section.sections("list", keys: ["name", "size", "compresses"], limit: Self.fileLimit)
      .enumerated().map { index, section in
        FileSet.File(
          name: section.required("name", .text("a name")) ?? "\(index)",
          bytes: section.required("size", .fileSize) ?? 0,
          compressionRatio: section.compression("compresses"))
      }
    generator =
      section.has("generate")
      ? Generator(section.section("generate", keys: Generator.keys)) : nil
    reads = []
    if let recording {
      reads = recording.reads(file: file, peerCount: peerCount, traceLog)
      addFiles(ofReads: section.compression("trace_compresses"))
    } else if let name = section.optional("trace", .text("a file of recorded reads")) {
      reads = Self.trace(name, section, file: file, peerCount: peerCount, traceLog)
      addFiles(ofReads: section.compression("trace_compresses"))
    }
    let names = Set(list.map(\.name))
    if names.count < list.count {
      section.refuse("list", expected: "a unique name for every file")
    }
    let largest = list.reduce(0) { $0 + $1.bytes / blockBytes + 1 }
    let drawn = (generator?.count ?? 0) * ((generator?.maxBytes ?? 0) / blockBytes + 1)
    if largest + drawn > Self.blockLimit {
      section.refuse(
        section.has("generate") ? "generate" : "list",
        expected: "files of at most \(Self.blockLimit) blocks")
    }
  }

  /// Returns the files of one run.
  func fileSet(_ random: inout SeededGenerator) -> FileSet {
    var files = list
    if let generator {
      for index in 0..<generator.count {
        files.append(
          FileSet.File(
            name: "generated-\(index)", bytes: generator.bytes(&random),
            compressionRatio: generator.compressionRatio))
      }
    }
    return FileSet(files, blockBytes: blockBytes)
  }

  // MARK: - Recorded reads

  private static func trace(
    _ name: String, _ section: Section, file: String, peerCount: Int, _ traceLog: TraceLog
  ) -> [RecordedRead] {
    var path = name
    if !name.hasPrefix("/"), let slash = file.lastIndex(of: "/") {
      path = file[...slash] + name
    }
    do {
      let contents = try FileContents.read(path, limit: RecordedRead.fileByteLimit)
      let log = ProblemLog(file: path)
      let reads = RecordedRead.read(contents.bytes, peerCount: peerCount, log)
      traceLog.problems = log.problems
      return reads
    } catch {
      section.refuse("trace", expected: "a file that can be read (\(error.message))")
      return []
    }
  }

  /// Adds the files that only recorded reads name. Each one's size is its highest offset read.
  private mutating func addFiles(ofReads ratio: Double) {
    let given = Set(list.map(\.name))
    var indices: [String: Int] = [:]
    for read in reads where !given.contains(read.file) {
      let end = min(read.offset + read.length, RecordedRead.offsetLimit)
      if let index = indices[read.file] {
        list[index].bytes = max(list[index].bytes, end)
      } else {
        indices[read.file] = list.count
        list.append(FileSet.File(name: read.file, bytes: end, compressionRatio: ratio))
      }
    }
  }
}

extension FilePlan.Generator {
  static let keys = ["count", "distribution", "min_size", "max_size", "compresses"]

  init(_ section: Section) {
    count = section.required("count", .number("a number", 1...FilePlan.fileLimit)) ?? 1
    distribution = section.optional("distribution", .word()) ?? .fixed
    minBytes = section.required("min_size", .fileSize) ?? 1
    maxBytes = section.optional("max_size", .fileSize) ?? minBytes
    compressionRatio = section.compression("compresses")
    if distribution != .fixed, !section.has("max_size") {
      section.missing("max_size", "the largest size, for the distribution '\(distribution)'")
    }
    if maxBytes < minBytes {
      section.refuse("max_size", expected: "a size of at least min_size")
      maxBytes = minBytes
    }
  }

  /// Draws a random file size.
  func bytes(_ random: inout SeededGenerator) -> Int {
    switch distribution {
    case .fixed: minBytes
    case .uniform: Int.random(in: minBytes...maxBytes, using: &random)
    case .logarithmic:
      logarithmic(random.unit())
    }
  }

  /// Returns `min · (max / min)^x` using square roots, which unlike `pow` give identical results on
  /// every machine.
  private func logarithmic(_ x: Double) -> Int {
    var factor = 1.0
    var root = Double(maxBytes) / Double(minBytes)
    var rest = x
    for _ in 0..<30 {
      root = root.squareRoot()
      rest *= 2
      if rest >= 1 {
        rest -= 1
        factor *= root
      }
    }
    return min(maxBytes, max(minBytes, Int(Double(minBytes) * factor)))
  }
}

extension Kind<Int> {
  /// The size of a file.
  fileprivate static var fileSize: Kind { .bytes(1...1 << 40, such: "2MiB") }
}

extension Section {
  /// Returns a compression ratio. The default of 1 means incompressible.
  fileprivate func compression(_ key: String) -> Double {
    fraction(key, "a compression ratio", 1...1000) ?? 1
  }
}
