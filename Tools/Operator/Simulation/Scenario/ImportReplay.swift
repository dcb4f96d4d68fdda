import ClusterWire
import Coherence
import LoadGenerator
import Support
import Swarm

/// The directory objects, bundles and blocks that a peer with an empty cache must load to serve a
/// recorded client of an export with `serve.metadata`, in the order of the trace.
///
/// The client makes one call at a time. A call that hits the cache takes no time, so its think time
/// is added to that of the next call. All files are assumed to be world-readable.
public struct ImportReplay: Sendable {
  /// The directory objects, bundles and large files that the peer loads from.
  public let files: FileSet
  let plan: ReadPlan
  /// The number of files that the client reads.
  public let readFileCount: Int
  /// The total time for which the client computes between its calls.
  public let thinkTime: Duration

  /// The number of calls that reach the MDS during mounting, which a trace omits: the client's
  /// calls before the referral, and those that its peer forwards until the MDS has admitted the
  /// client. `Tools/bench import` counted them with Linux 6.1.
  static let mountCallCount = 34
  /// The longest think time, in microseconds. It keeps the sums far from overflowing.
  private static let thinkLimit = 86_400_000_000

  /// - Parameters:
  ///   - compressionRatio: the ratio of uncompressed to stored size, which a trace does not record.
  ///   - thinkTime: the total to which the recorded think times are scaled; nil keeps them.
  /// - Returns: nil if a size or time is negative, or too large to simulate.
  public init?(
    _ trace: ImportTrace, blockBytes: Int, compressionRatio: Double, thinkTime: Duration? = nil
  ) {
    let thinks = trace.steps.map(\.thinkMicroseconds)
    guard thinks.allSatisfy((0...Self.thinkLimit).contains),
      trace.files.values.allSatisfy((0...RecordedRead.offsetLimit).contains),
      case let recorded = thinks.reduce(0, +), recorded <= Self.thinkLimit,
      trace.files.values.reduce(0, { $0 + $1 / blockBytes }) <= FilePlan.blockLimit
    else { return nil }
    let scale = thinkTime.map { $0 / .microseconds(max(1, recorded)) } ?? 1
    var peer = ColdPeer(trace, blockBytes: blockBytes, compressionRatio: compressionRatio)
    for _ in 0..<Self.mountCallCount { peer.call(isForwarded: true) }
    for step in trace.steps {
      peer.thinkNanoseconds += Int64(1000 * Double(step.thinkMicroseconds) * scale)
      peer.serve(step)
    }
    peer.call()
    files = FileSet(peer.files, blockBytes: blockBytes)
    plan = peer.plan
    readFileCount = Set(trace.steps.filter { $0.operation == .read }.map(\.path)).count
    self.thinkTime = .nanoseconds(peer.plan.calls.reduce(0) { $0 + $1.thinkNanoseconds })
  }
}

/// Models what `DirectoryView` and `ObjectReader` load for each operation of a client.
private struct ColdPeer {
  /// The approximate size of an encoded `DirectoryObject.Entry` without its name and target.
  private static let entryBytes = 236
  /// The read-ahead window of a mount, in blocks.
  private static let windowLimit: UInt32 = 64

  private let trace: ImportTrace
  private let geometry: BlockGeometry
  private let compressionRatio: Double
  /// The paths in each directory, in the order of their names.
  private let entries: [String: [String]]
  /// The bundle of each small file whose directory has been loaded.
  private var bundles: [String: String] = [:]
  private var bundleBytes: [String: Int] = [:]
  private var demand = BundleDemand()
  /// The blocks of each element of `files`, by its name.
  private var blocks: [String: Range<Int>] = [:]
  private var blockCount = 0
  /// The blocks that an earlier call has waited for.
  private var loaded: Set<Int> = []
  private var readAhead: ReadAhead
  private(set) var files: [FileSet.File] = []
  private(set) var plan = ReadPlan()
  /// The think time since the last call of the plan.
  var thinkNanoseconds: Int64 = 0

  init(_ trace: ImportTrace, blockBytes: Int, compressionRatio: Double) {
    self.trace = trace
    geometry = BlockGeometry(baseBytes: blockBytes)
    self.compressionRatio = compressionRatio
    readAhead = ReadAhead(baseBytes: blockBytes)
    let paths = trace.directories + Array(trace.files.keys) + Array(trace.links.keys)
    entries = Dictionary(grouping: paths.sorted(), by: Self.parent)
  }

  /// Returns the parent directory, whose directory object contains the attributes of `path`.
  /// The root is its own parent.
  private static func parent(of path: String) -> String {
    String(path[..<(path.lastIndex(of: "/") ?? path.startIndex)])
  }

  mutating func serve(_ step: ImportTrace.Step) {
    let directory = step.operation == .readdir ? step.path : Self.parent(of: step.path)
    load(directory: directory)
    guard step.operation == .read, let size = trace.files[step.path],
      case let start = Int(clamping: step.offset ?? 0), start < size, let count = step.count,
      count > 0
    else { return }
    if let bundle = bundles[step.path] {
      return load(step.path, bytes: size, from: bundle, in: directory)
    }
    let all = add("file " + step.path, bytes: size)
    let end = min(size, start + Int(count))
    let blockBytes = geometry.blockBytes(forFileOf: UInt64(size))
    let advice = readAhead.access(
      UInt64(start)..<UInt64(end), of: UInt64(all.lowerBound), size: UInt64(size),
      blockBytes: blockBytes, by: 0,
      windowLimit: Self.windowLimit)
    // The simulator has no pages, so it loads whole blocks for sparse READs too.
    load(
      start / blockBytes..<(end - 1) / blockBytes + 1, of: all, bytes: size,
      prefetch: advice.prefetch.map { all.lowerBound + Int($0) })
  }

  /// Loads a small file, alone or with its bundle.
  private mutating func load(_ path: String, bytes: Int, from bundle: String, in directory: String)
  {
    guard blocks["file " + path] == nil else { return }
    let first = blocks["directory " + directory]?.lowerBound ?? 0
    let pack = DirectoryObject.Pack(high: UInt64(first), low: 0)
    let position = UInt16(clamping: entries[directory]?.firstIndex { bundles[$0] == bundle } ?? 0)
    let member = DirectoryObject.Member(
      position: position, files: position..<position, offset: 0,
      byteCount: UInt32(bundleBytes[bundle] ?? 0))
    if blocks[bundle] != nil || demand.wantsBundle(of: member, byteCount: bytes, in: pack) {
      load(object: bundle, bytes: Int(member.byteCount))
    } else {
      load(object: "file " + path, bytes: bytes)
    }
    demand.recordOpen(byteCount: bytes, in: pack)
  }

  /// Loads a directory's object, and packs its small files as `DirectoryScanner` does.
  private mutating func load(directory: String) {
    guard blocks["directory " + directory] == nil else { return }
    var bytes = Self.entryBytes
    var bundle = ""
    for path in entries[directory] ?? [] {
      bytes += Self.entryBytes + path.utf8.count - directory.utf8.count
      bytes += trace.links[path]?.utf8.count ?? 0
      guard let size = trace.files[path], (1...DirectoryObject.Pack.fileLimitBytes).contains(size)
      else { continue }
      if bundleBytes[bundle].map({ $0 + size > DirectoryObject.Pack.bundleLimitBytes }) ?? true {
        bundle = "bundle from " + path
      }
      bundles[path] = bundle
      bundleBytes[bundle, default: 0] += size
    }
    load(object: "directory " + directory, bytes: bytes)
  }

  /// Loads an object's first block, which states its size, and then the others.
  private mutating func load(object name: String, bytes: Int) {
    let all = add(name, bytes: bytes)
    load(0..<1, of: all, bytes: bytes)
    load(1..<all.count, of: all, bytes: bytes)
  }

  /// Adds a call for blocks of a file, unless it would neither wait nor prefetch.
  private mutating func load(
    _ indices: Range<Int>, of all: Range<Int>, bytes: Int, prefetch: [Int] = []
  ) {
    let blockBytes = geometry.blockBytes(forFileOf: UInt64(bytes))
    var steps: [ReadPlan.Step] = []
    for index in indices where loaded.insert(all.lowerBound + index).inserted {
      steps.append(
        ReadPlan.Step(
          block: Int32(all.lowerBound + index),
          bytes: Int32(min(blockBytes, bytes - index * blockBytes)), notBeforeNanoseconds: 0))
    }
    if !steps.isEmpty || !prefetch.isEmpty { call(steps, prefetch: prefetch) }
  }

  mutating func call(
    _ steps: [ReadPlan.Step] = [], prefetch: [Int] = [], isForwarded: Bool = false
  ) {
    plan.calls.append(
      ReadPlan.Call(
        thinkNanoseconds: thinkNanoseconds,
        steps: plan.steps.count..<plan.steps.count + steps.count, prefetch: prefetch,
        isForwarded: isForwarded))
    plan.steps += steps
    thinkNanoseconds = 0
  }

  /// Returns the blocks of a file, which are numbered as in `FileSet`. Adds the file if it is new.
  private mutating func add(_ name: String, bytes: Int) -> Range<Int> {
    if let known = blocks[name] { return known }
    let blockBytes = geometry.blockBytes(forFileOf: UInt64(bytes))
    let new = blockCount..<blockCount + (bytes + blockBytes - 1) / blockBytes
    files.append(FileSet.File(name: name, bytes: bytes, compressionRatio: compressionRatio))
    blocks[name] = new
    blockCount = new.upperBound
    return new
  }
}
