import ArgumentParser
import CLinux
import Glibc

/// `p2pnfs-exercise pulse`: reads continuously and reports the highest latency.
struct Pulse: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Read a file repeatedly with O_DIRECT and print the highest latency.",
    discussion: "Prints: READS LONGEST-SECONDS ERRORS.")

  private static let bytes = 65_536

  @Argument var file: String
  @Option(help: "Stop when this file exists.") var until: String

  func run() throws {
    let descriptor = open(file, O_RDONLY | CInt(CLINUX_O_DIRECT))
    guard descriptor >= 0 else {
      print("\(file): \(String(cString: strerror(errno)))")
      throw ExitCode(1)
    }
    var buffer: UnsafeMutableRawPointer?
    guard posix_memalign(&buffer, 4096, Self.bytes) == 0 else { throw ExitCode(1) }
    let size = max(Self.bytes, Int(lseek(descriptor, 0, SEEK_END)))
    var reads = 0
    var errors = 0
    var longest = 0.0
    var offset = 0
    while access(until, F_OK) != 0 {
      let start = Self.now
      if pread(descriptor, buffer, Self.bytes, offset) < 0 { errors += 1 }
      longest = max(longest, Self.now - start)
      reads += 1
      offset = (offset + 7 * Self.bytes) % (size - Self.bytes + 1) & ~4095
    }
    print("\(reads) \(longest) \(errors)")
  }

  private static var now: Double {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
  }
}
