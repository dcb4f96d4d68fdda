import ArgumentParser
import CLinux
import Glibc

/// A file in which every record contains a version number, so that a reader can tell which versions
/// it saw.
struct VersionedFile {
  /// The size of a record: fifteen digits and a newline.
  static let recordBytes = 16
  /// The number of records in a version, chosen to exceed the largest common block size.
  static let recordCount = 20_000

  let path: String

  /// The ways in which a new version can replace the previous one.
  enum Way: Int, CaseIterable {
    case truncated, overwritten, replaced, appended, mapped, removed
  }

  static func records(_ version: Int) -> [UInt8] {
    let digits = String(version)
    let record = Array((String(repeating: "0", count: 15 - digits.count) + digits + "\n").utf8)
    return Array((0..<recordCount).map { _ in record }.joined())
  }

  /// Writes a version and closes the file.
  /// - Returns: 0 on success, or the `errno` of the call that failed.
  func write(_ version: Int, _ way: Way) -> Int32 {
    let bytes = Self.records(version)
    switch way {
    case .truncated: return Self.write(bytes, to: path, O_TRUNC)
    case .overwritten: return Self.write(bytes, to: path, 0)
    case .appended:
      // Write the second half through a separate open.
      let middle = bytes.count / 2
      let status = Self.write(Array(bytes[..<middle]), to: path, O_TRUNC)
      return status == 0 ? Self.write(Array(bytes[middle...]), to: path, O_APPEND) : status
    case .replaced:
      let status = Self.write(bytes, to: path + ".new", O_TRUNC)
      return status != 0 || rename(path + ".new", path) == 0 ? status : errno
    case .removed:
      // Keep the old file open until the new one exists.
      let previous = open(path, O_RDONLY)
      defer { close(previous) }
      guard unlink(path) == 0 || errno == ENOENT else { return errno }
      return Self.write(bytes, to: path, O_EXCL)
    case .mapped: return map(bytes)
    }
  }

  private static func write(_ bytes: [UInt8], to path: String, _ flags: Int32) -> Int32 {
    let file = open(path, O_WRONLY | O_CREAT | flags, 0o644)
    guard file >= 0 else { return errno }
    var done = 0
    while done < bytes.count {
      let count = bytes.withUnsafeBytes {
        Glibc.write(file, $0.baseAddress?.advanced(by: done), bytes.count - done)
      }
      guard count > 0 else {
        let status = errno
        close(file)
        return status
      }
      done += count
    }
    return close(file) == 0 ? 0 : errno
  }

  private func map(_ bytes: [UInt8]) -> Int32 {
    let file = open(path, O_RDWR | O_CREAT, 0o644)
    guard file >= 0 else { return errno }
    defer { close(file) }
    guard ftruncate(file, bytes.count) == 0,
      let memory = mmap(nil, bytes.count, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0),
      memory != MAP_FAILED
    else { return errno }
    memory.copyMemory(from: bytes, byteCount: bytes.count)
    let status = msync(memory, bytes.count, MS_SYNC) == 0 ? 0 : errno
    munmap(memory, bytes.count)
    return status
  }

  /// The versions that a reader saw between opening and closing a file.
  struct ReadResult {
    /// The `errno` of the call that failed, or 0.
    var error: Int32 = 0
    var count = 0
    /// The lowest and highest version seen. An invalid record counts as -1.
    var lowest = Int.max
    var highest = -1
  }

  /// - Parameter isCached: false to bypass the client's page cache with O_DIRECT.
  func read(isCached: Bool) -> ReadResult {
    var result = ReadResult()
    let file = open(path, isCached ? O_RDONLY : O_RDONLY | CInt(CLINUX_O_DIRECT))
    guard file >= 0 else {
      result.error = errno
      return result
    }
    defer { close(file) }
    var buffer = [UInt8](repeating: 0, count: Self.recordBytes * 4096)
    var bytes: [UInt8] = []
    while true {
      let count = Glibc.read(file, &buffer, buffer.count)
      guard count >= 0 else {
        result.error = errno
        return result
      }
      guard count > 0 else { break }
      bytes += buffer[..<count]
    }
    for start in stride(from: 0, to: bytes.count, by: Self.recordBytes) {
      let record = bytes[start..<min(start + Self.recordBytes, bytes.count)]
      let version = Int(String(decoding: record.dropLast(), as: UTF8.self)) ?? -1
      result.count += 1
      result.lowest = min(result.lowest, version)
      result.highest = max(result.highest, version)
    }
    return result
  }
}

/// `p2pnfs-exercise versions`: one machine writes while others read. Their combined output reveals
/// stale reads.
struct Versions: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Write or read files that contain version numbers, and log each access.",
    discussion: """
      Both roles cycle through the files 0 to --files in a directory until the file --until \
      exists. The writer prints: w FILE VERSION WAY START END ERRNO. A reader prints: r FILE START \
      END ERRNO RECORDS LOWEST HIGHEST. Times are in seconds since 1970.
      """)

  enum Role: String, CaseIterable, ExpressibleByArgument { case write, read }

  @Argument var role: Role
  @Argument var directory: String
  @Option var files = 6
  @Option(help: "Milliseconds between two versions.") var pause: UInt32 = 900
  @Option(help: "Stop when this file exists.") var until: String

  private static var now: Double {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
  }

  func run() {
    var number = 0
    while access(until, F_OK) != 0 {
      let name = number % max(1, files)
      let file = VersionedFile(path: "\(directory)/\(name)")
      let start = Self.now
      switch role {
      case .write:
        let version = number / max(1, files) + 1
        let way = version == 1 ? .truncated : Self.way(version + name)
        let status = file.write(version, way)
        print("w \(name) \(version) \(way) \(start) \(Self.now) \(status)")
        if version > 1 { usleep(pause * 1000) }
      case .read:
        let result = file.read(isCached: number / max(1, files) % 2 == 0)
        print(
          "r \(name) \(start) \(Self.now) \(result.error) \(result.count) \(result.lowest)",
          result.highest)
        usleep(20_000)
      }
      number += 1
    }
  }

  private static func way(_ number: Int) -> VersionedFile.Way {
    VersionedFile.Way.allCases[number % VersionedFile.Way.allCases.count]
  }
}
