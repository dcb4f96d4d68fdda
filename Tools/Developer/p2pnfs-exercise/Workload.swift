import ArgumentParser
import CLinux
import Foundation
import Glibc

/// `p2pnfs-exercise workload`: light, steady applications whose operations another machine records.
struct Workload: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Run readers, writers and lock holders, and report each operation to a recorder.",
    discussion: """
      Each worker opens a TCP connection to the recorder. It sends the line WORKER KIND FILE \
      before an operation and VALUE ERRNO after it, and waits for one byte after each line. Files \
      consist of 4 KiB pages, each filled with one 64-bit version number. \
      The roles are: \(Worker.Role.allCases.map(\.rawValue).joined(separator: ", ")).
      """)

  @Option(help: "The recorder's IPv4 address.") var recorder: String
  @Option(help: "The recorder's TCP port.") var port: UInt16
  @Option(help: "This machine's name in the history.") var name: String
  @Option(help: "Stop when this file exists.") var until: String
  @Argument(help: "The workers, each as ROLE:FILE[:FILE...].") var workers: [String]

  func run() throws {
    let running = DispatchGroup()
    for text in workers {
      let words = text.split(separator: ":").map(String.init)
      guard words.count > 1, let role = Worker.Role(rawValue: words[0]) else {
        throw ValidationError("\(text): expected ROLE:FILE")
      }
      let worker = Worker(
        name: "\(name)/\(role)", paths: Array(words.dropFirst()), until: until,
        recorder: try connectToRecorder())
      running.enter()
      Thread.detachNewThread {
        worker.run(role)
        running.leave()
      }
    }
    running.wait()
  }

  private func connectToRecorder() throws -> Int32 {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = port.bigEndian
    address.sin_addr.s_addr = inet_addr(recorder)
    var generic = unsafeBitCast(address, to: sockaddr.self)
    guard connect(descriptor, &generic, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0 else {
      throw ValidationError("cannot reach the recorder: \(String(cString: strerror(errno)))")
    }
    return descriptor
  }
}

/// One application of a `Workload`.
private struct Worker: Sendable {
  enum Role: String, CaseIterable, Sendable {
    /// Reads an open file that never changes, bypassing the client's page cache.
    case stream
    /// Opens and closes a file with O_DIRECT, for which the client asks for no delegation.
    case opener
    /// Starts a program. Run it in a process of its own: exec flushes the other workers' files.
    case starter
    /// Opens, reads and closes files that a publisher changes.
    case reader
    /// Overwrites files in turn, slowly enough that peers serve each version.
    case publisher
    /// Appends with fsync to an open file, under a lock that it never releases.
    case syncer
    /// Opens a file, appends without fsync, and closes it.
    case appender
    /// Increments the version of a file under a lock that other machines contend for.
    case contender
    /// Takes a lock and then does nothing until the end.
    case sleeper
    /// Tries the locks that other machines hold.
    case prober
    /// Creates, links, renames and removes names in a directory of its own.
    case renamer
    /// Takes a lock that other machines contend for by creating a directory.
    case locker
    /// Runs a shell script with arguments. Run it in a process of its own, like `starter`.
    case script
  }

  private struct Failure: Error { let code: Int32 }

  private static let pageBytes = 4096
  private static let pageWords = pageBytes / 8
  /// The size of the files that are read, which is too large for the MDS to serve them itself.
  private static let filePages = 8
  private static let direct = O_RDONLY | CInt(CLINUX_O_DIRECT)

  let name: String
  let paths: [String]
  let until: String
  let recorder: Int32

  func run(_ role: Role) {
    let path = paths[0]
    switch role {
    case .stream:
      let file = keepOpen(path, Self.direct)
      every(milliseconds: 100) { _ in record("cachedRead", path) { try lowestVersion(file) } }
    case .opener:
      every(milliseconds: 100) { _ in
        record("open", path) { try withFile(path, Self.direct) { _ in 0 } }
      }
    case .starter:
      every(milliseconds: 300) { _ in record("start", path) { try start(path) } }
    case .reader:
      every(milliseconds: 150) { turn in
        let next = paths[turn % paths.count]
        let flags = turn / paths.count % 2 == 0 ? O_RDONLY : Self.direct
        record("read", next) { try withFile(next, flags) { try lowestVersion($0) } }
      }
    case .publisher:
      every(milliseconds: 1000) { turn in
        let next = paths[turn % paths.count]
        record("write", next) {
          try withFile(next, O_WRONLY) { try fill($0, with: turn / paths.count + 2) }
        }
      }
    case .syncer:
      let file = hold(path)
      every(milliseconds: 250) { appendAndSync($0, to: file) }
    case .appender:
      every(milliseconds: 200) { turn in
        record("append", path) {
          try withFile(path, O_WRONLY) { file in
            try fill(file, with: turn + 1, pages: turn..<turn + 1)
            // This starts an UNSTABLE WRITE, which the close has to commit.
            _ = posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED)
            usleep(100_000)
            return turn + 1
          }
        }
      }
    case .contender:
      let file = keepOpen(path, O_RDWR)
      every(milliseconds: 250) { _ in increment(file) }
    case .sleeper:
      let file = hold(path)
      every(milliseconds: 500) { _ in }
      // Linux fails this with EIO if the lock was lost at any time.
      appendAndSync(0, to: file)
    case .renamer:
      every(milliseconds: 100) { _ in record("change", path) { try changeNames(in: path) } }
    case .locker:
      every(milliseconds: 200) { _ in
        let isGranted = record("lock", path) {
          if mkdir(path, 0o777) == 0 { return 1 }
          try require(errno == EEXIST)
          return 0
        }
        guard isGranted == 1 else { return }
        record("unlock", path) {
          try require(rmdir(path) == 0)
          return 1
        }
      }
    case .script:
      every(milliseconds: 2000) { _ in record("script", path) { try run(["/bin/sh"] + paths) } }
    case .prober:
      let files = paths.map { keepOpen($0, O_RDWR) }
      every(milliseconds: 200) { turn in
        record("lock", paths[turn % paths.count]) { try lock(files[turn % paths.count], F_WRLCK) }
      }
    }
  }

  // MARK: Recording

  /// Repeats a step. The pauses vary, so that workers do not stay in phase.
  private func every(milliseconds: UInt32, _ step: (_ turn: Int) -> Void) {
    var turn = 0
    while access(until, F_OK) != 0 {
      step(turn)
      turn += 1
      usleep(milliseconds * UInt32.random(in: 700...1300))
    }
  }

  /// Runs and reports an operation. Returns its value, or nil if it failed.
  @discardableResult
  private func record(_ kind: String, _ path: String, _ operation: () throws -> Int) -> Int? {
    report("\(name) \(kind) \(path.split(separator: "/").last ?? "")\n")
    do {
      let value = try operation()
      report("\(value) 0\n")
      return value
    } catch {
      report("0 \((error as? Failure)?.code ?? EIO)\n")
      return nil
    }
  }

  private func report(_ line: String) {
    var reply: UInt8 = 0
    let count = line.utf8.count
    guard write(recorder, line, count) == count, read(recorder, &reply, 1) == 1 else {
      perror("lost the connection to the recorder")
      exit(1)
    }
  }

  // MARK: Operations

  private func require(_ succeeded: Bool) throws {
    if !succeeded { throw Failure(code: errno == 0 ? EIO : errno) }
  }

  private func keepOpen(_ path: String, _ flags: Int32) -> Int32 {
    let file = open(path, flags)
    guard file >= 0 else {
      perror(path)
      exit(1)
    }
    return file
  }

  private func withFile(_ path: String, _ flags: Int32, _ body: (Int32) throws -> Int) throws -> Int
  {
    let file = open(path, flags, 0o644)
    try require(file >= 0)
    let result = Result { try body(file) }
    try require(close(file) == 0)
    return try result.get()
  }

  /// Returns the lowest version of any page. A missing page counts as version 0.
  private func lowestVersion(_ file: Int32) throws -> Int {
    var words = [Int](repeating: 0, count: Self.filePages * Self.pageWords)
    try require(pread(file, &words, Self.filePages * Self.pageBytes, 0) >= 0)
    return (0..<Self.filePages).map { words[$0 * Self.pageWords] }.min() ?? 0
  }

  @discardableResult
  private func fill(_ file: Int32, with version: Int, pages: Range<Int> = 0..<Worker.filePages)
    throws -> Int
  {
    let words = [Int](repeating: version, count: pages.count * Self.pageWords)
    let count = pages.count * Self.pageBytes
    try require(pwrite(file, words, count, pages.lowerBound * Self.pageBytes) == count)
    return version
  }

  /// Appends a whole page. If appends shared a page, a later write would resend the data of a lost
  /// one and hide the loss.
  private func appendAndSync(_ page: Int, to file: Int32) {
    record("append", paths[0]) {
      try fill(file, with: page + 1, pages: page..<page + 1)
      try require(fsync(file) == 0)
      return page + 1
    }
  }

  /// Locks or unlocks the whole file. Returns 1, or 0 if another process holds the lock.
  private func lock(_ file: Int32, _ type: Int32) throws -> Int {
    var range = flock()
    range.l_type = Int16(type)
    if fcntl(file, F_SETLK, &range) == 0 { return 1 }
    try require(errno == EAGAIN)
    return 0
  }

  private func hold(_ path: String) -> Int32 {
    let file = keepOpen(path, O_RDWR)
    record("hold", path) {
      try require(lock(file, F_WRLCK) == 1)
      return 1
    }
    return file
  }

  private func increment(_ file: Int32) {
    let path = paths[0]
    guard record("lock", path, { try lock(file, F_WRLCK) }) == 1 else { return }
    if let version = record("read", path, { try lowestVersion(file) }) {
      usleep(100_000)
      record("write", path) {
        try fill(file, with: version + 1)
        try require(fsync(file) == 0)
        return version + 1
      }
    }
    record("unlock", path) { try lock(file, F_UNLCK) }
  }

  /// Drops a program from the page cache, so that the server has to supply it, and runs it.
  private func start(_ path: String) throws -> Int {
    _ = try withFile(path, O_RDONLY) { Int(posix_fadvise($0, 0, 0, POSIX_FADV_DONTNEED)) }
    return try run([path])
  }

  /// Makes each kind of change that would fail if it ran twice.
  private func changeNames(in directory: String) throws -> Int {
    let (first, second) = (directory + "/first", directory + "/second")
    try require(mkdir(first, 0o777) == 0 && rename(first, second) == 0 && rmdir(second) == 0)
    _ = try withFile(first, O_WRONLY | O_CREAT | O_EXCL) { _ in 0 }
    try require(link(first, second) == 0 && unlink(first) == 0)
    try require(symlink("second", first) == 0 && unlink(first) == 0 && unlink(second) == 0)
    return 0
  }

  private func run(_ command: [String]) throws -> Int {
    let arguments: [UnsafeMutablePointer<CChar>?] = command.map { strdup($0) } + [nil]
    defer { for argument in arguments { free(argument) } }
    var pid = pid_t(0)
    var status = Int32(0)
    let code = posix_spawn(&pid, command[0], nil, nil, arguments, [nil])
    guard code == 0 else { throw Failure(code: code) }
    try require(waitpid(pid, &status, 0) == pid)
    guard status == 0 else { throw Failure(code: ENOEXEC) }
    return 0
  }
}
