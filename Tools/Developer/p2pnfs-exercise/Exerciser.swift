import Glibc

/// The result of a system call.
struct Outcome: Equatable {
  /// A byte count, an offset or 0 on success; -1 on failure.
  var value: Int
  /// `errno` of a failure, else 0.
  var code: Int32 = 0
  /// The data that the call read.
  var bytes: [UInt8] = []

  init(_ value: some BinaryInteger, bytes: [UInt8] = []) {
    self.value = Int(value)
    self.bytes = bytes
    code = value < 0 ? errno : 0
  }

  /// Creates the outcome of a call that returns a negative `errno` on failure.
  init(kernel result: some BinaryInteger) {
    value = max(-1, Int(result))
    code = result < 0 ? Int32(-Int(result)) : 0
  }

  /// Sets of errors that different file systems may return for the same condition.
  private static let alike: [Set<Int32>] = [[EEXIST, ENOTEMPTY], [EPERM, EACCES]]

  func isLike(_ other: Outcome) -> Bool {
    if self == other { return true }
    return Self.alike.contains { $0.contains(code) && $0.contains(other.code) }
  }
}

/// Runs random operations in two directories and compares their results.
struct Exerciser {
  /// A file that is open on both sides.
  struct OpenFile {
    let name: String
    let tested: Int32
    let trusted: Int32
    /// `O_RDONLY`, `O_WRONLY` or `O_RDWR`.
    let mode: Int32
  }

  private let tested: String
  let trusted: String
  private var state: UInt64
  var open: [OpenFile] = []
  /// The operations performed so far, oldest first.
  private(set) var history: [String] = []
  /// The number of operations that failed on both sides.
  private(set) var failures = 0

  /// The paths that existed at the last full comparison.
  private var known: [String] = []

  /// The maximum number of open files.
  private static let openLimit = 12
  private static let names = [
    "a", "b", "c", "d", "with space", "ümläut", "\u{1}control", String(repeating: "l", count: 255),
  ]
  private static let folders = ["a", "b", "c"]

  init(tested: String, trusted: String, seed: UInt64) {
    self.tested = tested
    self.trusted = trusted
    state = seed
  }

  // MARK: Random choices

  /// SplitMix64.
  private mutating func next() -> UInt64 {
    state &+= 0x9e37_79b9_7f4a_7c15
    var mixed = state
    mixed = (mixed ^ mixed >> 30) &* 0xbf58_476d_1ce4_e5b9
    mixed = (mixed ^ mixed >> 27) &* 0x94d0_49bb_1331_11eb
    return mixed ^ mixed >> 31
  }

  mutating func number(_ limit: Int) -> Int { Int(next() % UInt64(max(1, limit))) }

  mutating func pick<Choice>(_ choices: [Choice]) -> Choice { choices[number(choices.count)] }

  /// Returns a relative path: one that existed at the last full comparison, or a random one up to
  /// two directories deep.
  mutating func path() -> String {
    if !known.isEmpty, number(5) < 3 { return pick(known) }
    let folders = (0..<number(3)).map { _ in pick(Self.folders) }
    return (folders + [pick(Self.names)]).joined(separator: "/")
  }

  /// Returns a random offset, biased toward small values so that operations often overlap.
  mutating func offset() -> Int { number(pick([100, 5_000, 70_000, 600_000])) }

  /// Returns a byte pattern that differs by write and by position.
  mutating func data(_ count: Int) -> [UInt8] {
    let first = next()
    return (0..<count).map {
      UInt8(truncatingIfNeeded: first &+ UInt64($0) &* 31 &+ UInt64($0 >> 8))
    }
  }

  // MARK: Both sides

  /// Runs an operation on both sides.
  /// - Returns: a description of the difference, or nil if the results match.
  mutating func both(_ what: String, _ body: (_ root: String) -> Outcome) -> String? {
    compare(what, body(tested), body(trusted))
  }

  /// Runs an operation on an open file on both sides.
  mutating func both(
    _ what: String, with file: OpenFile, _ body: (_ descriptor: Int32) -> Outcome
  ) -> String? {
    compare("\(what) of \(file.name)", body(file.tested), body(file.trusted))
  }

  mutating func compare(_ what: String, _ tested: Outcome, _ trusted: Outcome) -> String? {
    let end = trusted.code == 0 ? "\(trusted.value)" : "errno \(trusted.code)"
    history.append("\(what) → \(end)")
    if history.count > 2000 { history.removeFirst(1000) }
    if trusted.code != 0 { failures += 1 }
    guard !tested.isLike(trusted) else { return nil }
    return "\(what): got \(Self.text(tested)), expected \(Self.text(trusted))"
  }

  private static func text(_ outcome: Outcome) -> String {
    if outcome.code != 0 {
      return "errno \(outcome.code) (\(String(cString: strerror(outcome.code))))"
    }
    return "\(outcome.value)" + (outcome.bytes.isEmpty ? "" : " with \(outcome.bytes.prefix(32))")
  }

  mutating func keep(_ file: OpenFile) {
    open.append(file)
    if open.count > Self.openLimit { close(at: 0) }
  }

  mutating func close(at index: Int) {
    let file = open.remove(at: index)
    _ = compare(
      "close \(file.name)", Outcome(Glibc.close(file.tested)), Outcome(Glibc.close(file.trusted)))
  }

  mutating func closeAll() { while !open.isEmpty { close(at: 0) } }

  /// Compares the complete contents of both directories.
  mutating func compareAll() -> String? {
    let (seen, expected) = (DirectoryListing.of(tested), DirectoryListing.of(trusted))
    known = expected.compactMap { $0.split(separator: ": ").first.map(String.init) }
    guard seen != expected else { return nil }
    // An NFS client silly-renames a file that is removed while open, so the file has an extra link
    // until some time after it is closed.
    closeAll()
    sync()
    var (later, then) = (DirectoryListing.of(tested), DirectoryListing.of(trusted))
    var attempts = 60
    while later != then, attempts > 0 {
      attempts -= 1
      usleep(100_000)
      later = DirectoryListing.of(tested)
      then = DirectoryListing.of(trusted)
    }
    if later == then { return nil }
    let different = zip(later, then).first { $0 != $1 }
    return different.map { "found \($0), expected \($1)" }
      ?? "found \(later.count) objects, expected \(then.count)"
  }

  /// Waits for the NFS client to remove its silly-renamed files, which it does once they are closed
  /// and written back.
  func waitForSillyRenamedFiles(in directory: String) {
    sync()
    var attempts = 2000
    while attempts > 0, DirectoryListing.hasSillyRenamedFiles(tested + "/" + directory) {
      attempts -= 1
      usleep(1000)
    }
  }

  /// Runs one random operation.
  /// - Returns: a description of the difference, or nil if the results match.
  mutating func step() -> String? {
    switch number(10) {
    case 0..<4: changeName()
    case 4 where open.count < Self.openLimit, 5 where open.isEmpty: openFile()
    case 5: changeAttributes()
    default: open.isEmpty ? openFile() : changeContent()
    }
  }
}
