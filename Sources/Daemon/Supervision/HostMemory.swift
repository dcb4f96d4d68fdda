import Glibc

/// How much memory the host has left, according to proc_meminfo(5).
package struct HostMemory: Equatable, Sendable {
  let totalBytes: Int
  let availableBytes: Int

  /// The available memory beyond a reserve, which is negative if memory is short. A larger reserve
  /// absorbs faster allocations of other programs; a smaller one leaves more for the cache.
  package var spareBytes: Int { availableBytes - min(totalBytes / 4, 512 << 20) }

  package var isShort: Bool { spareBytes < 0 }

  /// Returns the current values, or nil without /proc. It avoids the heap, whose locks may belong
  /// to a thread that is waiting for memory.
  package static func read() -> HostMemory? {
    let file = open("/proc/meminfo", O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    return withUnsafeTemporaryAllocation(of: CChar.self, capacity: 256) { buffer in
      buffer.initialize(repeating: 0)
      guard let text = buffer.baseAddress, Glibc.read(file, text, buffer.count - 1) > 0,
        let total = bytes(after: "MemTotal:", in: text),
        let available = bytes(after: "MemAvailable:", in: text)
      else { return nil }
      return HostMemory(totalBytes: total, availableBytes: available)
    }
  }

  private static func bytes(after name: UnsafePointer<CChar>, in text: UnsafePointer<CChar>) -> Int?
  {
    strstr(text, name).map { strtol($0 + Int(strlen(name)), nil, 10) << 10 }
  }
}
