import Glibc

/// The CPU and memory use of a server process, read from /proc.
public struct ServerProcess: Sendable {
  public let pid: Int32

  public init(pid: Int32) { self.pid = pid }

  private func text(_ name: String) -> String {
    guard let file = fopen("/proc/\(pid)/\(name)", "r") else { return "" }
    defer { fclose(file) }
    var bytes = [UInt8](repeating: 0, count: 8192)
    let count = fread(&bytes, 1, bytes.count, file)
    return String(decoding: bytes.prefix(count), as: UTF8.self)
  }

  /// The CPU time since the process started, or 0 if it has exited.
  public var cpuSeconds: Double { ProcessTimes.cpuSeconds(text("stat")) ?? 0 }

  /// Returns, by thread ID, each thread's CPU time and how often it was given a processor.
  public func threads() -> [String: (seconds: Double, runs: Int)] {
    guard let directory = opendir("/proc/\(pid)/task") else { return [:] }
    defer { closedir(directory) }
    var threads: [String: (seconds: Double, runs: Int)] = [:]
    while let entry = readdir(directory) {
      let id = withUnsafeBytes(of: entry.pointee.d_name) {
        String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
      }
      let fields = text("task/\(id)/schedstat").split(whereSeparator: \.isWhitespace)
      guard Int(id) != nil, fields.count == 3 else { continue }
      threads[id] = ((Double(fields[0]) ?? 0) / 1e9, Int(fields[2]) ?? 0)
    }
    return threads
  }

  /// The number of TCP sockets in use in the process's network namespace.
  public var socketCount: Int { Self.number("TCP:", in: text("net/sockstat"), word: 2) ?? 0 }

  /// The peak resident memory.
  public var peakBytes: Int { Self.bytes("VmHWM:", in: text("status")) ?? 0 }

  /// The current resident memory.
  public var residentBytes: Int { Self.bytes("VmRSS:", in: text("status")) ?? 0 }

  /// The bytes that the process has read from and written to block devices.
  public var diskBytes: (read: Int, written: Int) {
    let io = text("io")
    return (Self.number("read_bytes:", in: io) ?? 0, Self.number("write_bytes:", in: io) ?? 0)
  }

  /// Resets the peak resident memory to the current value.
  public func resetPeak() {
    guard let file = fopen("/proc/\(pid)/clear_refs", "w") else { return }
    fputs("5", file)
    fclose(file)
  }

  static func bytes(_ key: String, in status: String) -> Int? {
    number(key, in: status).map { $0 << 10 }
  }

  private static func number(_ key: String, in text: String, word: Int = 1) -> Int? {
    for line in text.split(separator: "\n") where line.hasPrefix(key) {
      let words = line.split(whereSeparator: \.isWhitespace)
      return words.count > word ? Int(words[word]) : nil
    }
    return nil
  }
}
