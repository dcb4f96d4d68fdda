import Glibc

/// Measures the write throughput of the cache disk.
enum DiskSpeed {
  private static let byteCount = 64 << 20
  private static let chunkBytes = 1 << 20
  /// The minimum acceptable throughput, slightly below that of a gigabit link.
  private static let leastBytesPerSecond = 100e6

  /// Writes, syncs and deletes a test file in `directory`.
  static func finding(directory: String) -> Finding {
    let path = directory + "/doctor.\(getpid())"
    let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard file >= 0 else {
      return Finding(
        .advice, "\(directory): cannot measure write speed: \(String(cString: strerror(errno)))",
        remedy: "create the directory and run this check as the daemon's user")
    }
    defer {
      close(file)
      unlink(path)
    }
    // Write random data, because some disks optimize writes of zeros.
    var generator = SystemRandomNumberGenerator()
    let chunk = (0..<chunkBytes / 8).map { _ in generator.next() as UInt64 }
    let start = ContinuousClock.now
    for _ in 0..<byteCount / chunkBytes {
      guard write(file, chunk, chunkBytes) == chunkBytes else {
        return Finding(
          .bad, "\(directory): \(String(cString: strerror(errno)))",
          remedy: "check the disk's free space and I/O errors")
      }
    }
    guard fdatasync(file) == 0 else {
      return Finding(
        .bad, "\(directory): \(String(cString: strerror(errno)))",
        remedy: "check the disk's free space and I/O errors")
    }
    let speed = Double(byteCount) / ((ContinuousClock.now - start) / .seconds(1))
    let text = "\(directory) writes \(Int(speed / 1e6)) MB/s"
    return speed >= leastBytesPerSecond
      ? Finding(.good, text)
      : Finding(
        .advice, "\(text), which is slower than a gigabit link",
        remedy: "use a faster disk; blocks that arrive faster than it can write are not cached")
  }
}
