import AdminAPI
import ArgumentParser
import Commands
import Foundation
import Reports
import Settings
import Support

/// `p2pnfs warm`
struct Warm: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Prefetch files into the peers' caches.",
    discussion: """
      Shows progress until every responsive peer has cached every block, and then prints the \
      result for each peer. Files that peers may not cache are listed with the reason. If there \
      are any, or if the files do not fit in a peer's cache, the exit status is 1. \
      Ctrl-C leaves the job running; cancel it with 'p2pnfs jobs --cancel JOB'.

      \(JobOptions.unresponsivePeersHelp)
      """)

  @OptionGroup var options: JobOptions

  @Argument(help: PathArguments.help)
  var paths: [String] = []

  @Option(
    help: ArgumentHelp(
      "Load the paths in this file, one per line and written like PATH; '-' is standard input. "
        + "Missing paths are skipped and reported.", valueName: "FILE"), completion: .file())
  var filesFrom: String?

  @Option(
    help: ArgumentHelp(
      "Limit each peer to this many bytes per second, such as 50MB.", valueName: "BYTES"))
  var rate: String?

  @Option(
    help: ArgumentHelp(
      "Spread the files over the cluster, with this many copies of each block in each zone, "
        + "instead of loading all of them on every peer.", valueName: "N"))
  var copies: Int?

  @Option(
    help: ArgumentHelp(
      "Skip files outside this directory, even if a symbolic link leads to them. May be repeated.",
      valueName: "DIRECTORY"))
  var within: [String] = []

  @OptionGroup var skipping: SkipOption

  func validate() throws {
    guard !paths.isEmpty || filesFrom != nil else {
      throw ValidationError("Specify at least one path, or --files-from.")
    }
    guard copies.map({ $0 >= 1 && options.peerList == nil }) ?? true else {
      throw ValidationError("--copies must be at least 1, and cannot be combined with --peers.")
    }
    guard rate.map({ (ByteSize(rate: $0)?.bytes ?? 0) > 0 }) ?? true else {
      throw ValidationError(
        "--rate must be a number of bytes or bits per second, such as 50MB, 512KiB or 400Mbit.")
    }
  }

  func run() async throws {
    let listed = try filesFrom.map(Self.lines)
    guard !paths.isEmpty || listed?.isEmpty == false else {
      printError("p2pnfs: the list of --files-from is empty; write one path on each line")
      throw Exit.failed
    }
    let job = try await options.run(.warm, paths) { request in
      request.listedPaths = listed
      request.bytesPerSecond = rate.flatMap { ByteSize(rate: $0)?.bytes }
      request.copies = copies
      request.within = within.isEmpty ? nil : within
    }
    try skipping.check(job, "loaded")
  }

  /// Returns the lines of a file that are not empty. On failure, prints the error and exits.
  private static func lines(of file: String) throws -> [String] {
    let input = file == "-" ? FileHandle.standardInput : FileHandle(forReadingAtPath: file)
    guard let bytes = try? input.map({ try $0.readToEnd() ?? Data() }) else {
      printError("p2pnfs: cannot read \(file); check the path after --files-from")
      throw Exit.failed
    }
    let text = String(fileBytes: bytes)
    guard !text.utf8.contains(0) else {
      printError("p2pnfs: \(file) has NUL bytes; save it as UTF-8, with one path on each line")
      throw Exit.failed
    }
    let lines = text.utf8.split { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }
    return lines.map { String(Substring($0)) }
  }
}

/// Makes a command fail if its job has skipped files.
struct SkipOption: ParsableArguments {
  @Flag(help: "Exit with status 0 even if files were skipped.")
  var allowSkipped = false

  func check(_ job: JobDocument?, _ verb: String) throws {
    guard let count = job?.skipped?.count, count > 0, !allowSkipped else { return }
    printError(
      "p2pnfs: not everything was \(verb) (\(count) skipped); --allow-skipped accepts that")
    throw Exit.failed
  }
}

/// `p2pnfs verify`
struct Verify: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Verify the blocks of files in the peers' caches.",
    discussion: """
      Each peer reads every cached block of the files' current versions from disk and verifies it \
      against the metadata server's signature. Corrupt blocks are counted and evicted, and the \
      exit status is then 1.

      \(JobOptions.unresponsivePeersHelp)
      """)

  @OptionGroup var options: JobOptions
  @OptionGroup var files: PathArguments

  func run() async throws { try await options.run(.verify, files.paths) }
}

/// `p2pnfs evict`
struct Evict: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Remove files from the peers' memory and disk caches.",
    discussion: JobOptions.unresponsivePeersHelp)

  @OptionGroup var options: JobOptions
  @OptionGroup var files: PathArguments

  func run() async throws { try await options.run(.evict, files.paths) }
}

/// `p2pnfs pin`
struct Pin: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Protect files from eviction in the peers' caches.",
    discussion: """
      A pin applies to all versions of a file, including blocks that are cached later, and \
      persists across restarts. Use 'p2pnfs warm' to load the files; pinning loads only the small \
      files of an export with 'serve.metadata'. Pinned files may occupy at most half of a cache.

      \(JobOptions.unresponsivePeersHelp)
      """)

  @OptionGroup var options: JobOptions
  @OptionGroup var files: PathArguments
  @OptionGroup var skipping: SkipOption

  func run() async throws { try skipping.check(await options.run(.pin, files.paths), "pinned") }
}

/// `p2pnfs unpin`
struct Unpin: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Allow pinned files to be evicted again.",
    discussion: JobOptions.unresponsivePeersHelp)

  @OptionGroup var options: JobOptions
  @OptionGroup var files: PathArguments

  func run() async throws { try await options.run(.unpin, files.paths) }
}

/// `p2pnfs jobs`
struct Jobs: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "List jobs and their progress, or cancel a job.")

  @OptionGroup var node: NodeOption

  @Option(help: ArgumentHelp("Cancel this job on all peers.", valueName: "JOB"))
  var cancel: String?

  @Flag(help: "Print the full job details as JSON.")
  var json = false

  func run() async throws {
    if let cancel {
      _ = try await node.body { () throws(AdminClient.Failure) in
        try await node.client.delete("/v1/jobs/\(queryValue(cancel))")
      }
      print(
        try formatResult(
          "\(cancel): cancelled", ["id": cancel, "state": "cancelled"], isJSON: json))
      return
    }
    let bytes = try await node.get("/v1/jobs")
    if json {
      print(String(decoding: bytes, as: UTF8.self))
    } else {
      print(JobReport.list(try node.decoded(bytes, JobDocument.list(json:))))
    }
  }
}
