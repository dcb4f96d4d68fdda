import Glibc
import Synchronization

/// Memory that a peer sets aside, and gives back to Linux when one of its event loops stalls.
///
/// A burst of writes can turn all of a host's remaining memory into dirty pages of the peer's
/// mounts. The peer needs socket buffers to relay them, and waits for those until Linux kills a
/// program. By the time of the stall Linux has throttled the writer, so the peer gets the reserve.
package enum MemoryReserve {
  /// A larger reserve outlasts more competing allocations, but is lost to the host's programs.
  private static let byteCount = 32 << 20

  private static let isHeld = Atomic(false)
  private static let address: Int = {
    let start: UnsafeMutableRawPointer? = mmap(
      nil, byteCount, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    return start == MAP_FAILED ? 0 : Int(bitPattern: start)
  }()

  package static var isEmpty: Bool { !isHeld.load(ordering: .acquiring) }

  /// Takes the memory. It can block.
  package static func fill() {
    guard let start = UnsafeMutableRawPointer(bitPattern: address) else { return }
    memset(start, 1, byteCount)
    isHeld.store(true, ordering: .releasing)
  }

  /// Frees the memory without allocating any. munmap(2) would wait for other threads' page faults.
  package static func release() {
    guard isHeld.exchange(false, ordering: .acquiring) else { return }
    _ = madvise(UnsafeMutableRawPointer(bitPattern: address), byteCount, MADV_DONTNEED)
  }
}
