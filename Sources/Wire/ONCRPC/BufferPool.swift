import Glibc
@_spi(CustomByteBufferAllocator) public import NIOCore
import Synchronization

/// The process's memory for blocks and the records that carry them. It is thread-safe.
///
/// Blocks are allocated on many threads and outlive the request that caused them. malloc would
/// keep a freed block in the arena of the thread that allocated it, so that a process would use the
/// sum of its threads' peaks. Here any thread reuses it, without page faults.
public enum BufferPool {
  /// The sizes that are pooled. Other sizes come from malloc.
  private static let sizes = (64 << 10)...(2 << 20)
  /// The maximum size of the unused buffers. With less, bursts pay for fresh pages.
  static let spareLimitBytes = 16 << 20
  /// The maximum number of buffers in use; more come from malloc. Each can take one of the 65,530
  /// mappings that a process may have by default.
  private static let mappingLimit = 16_384
  private static let pageBytes = Int(getpagesize())

  struct Mapping: Equatable {
    var address: Int
    var byteCount: Int

    var start: UnsafeMutableRawPointer? { UnsafeMutableRawPointer(bitPattern: address) }
  }

  /// The unused buffers, oldest first.
  struct Spares {
    private(set) var mappings: [Mapping] = []
    private var byteCount = 0

    /// Removes the newest buffer that wastes at most an eighth. It may still be in the CPU cache.
    mutating func take(_ wanted: Int) -> Mapping? {
      let fitting = wanted...(wanted + wanted / 8)
      guard let index = mappings.lastIndex(where: { fitting.contains($0.byteCount) }) else {
        return nil
      }
      byteCount -= mappings[index].byteCount
      return mappings.remove(at: index)
    }

    /// Adds a buffer and returns those that it displaces.
    mutating func add(_ mapping: Mapping) -> [Mapping] {
      mappings.append(mapping)
      byteCount += mapping.byteCount
      var displaced: [Mapping] = []
      while byteCount > BufferPool.spareLimitBytes {
        byteCount -= mappings[0].byteCount
        displaced.append(mappings.removeFirst())
      }
      return displaced
    }
  }

  private struct State {
    var spares = Spares()
    /// The size of each buffer in use, by address.
    var used: [Int: Int] = [:]
    var isIdle = true
  }

  private static let state = Mutex(State())

  /// The number of unused buffers, which total at most 16 MiB.
  public static var spareCount: Int { state.withLock { $0.spares.mappings.count } }

  /// Returns an empty buffer for at least `capacity` bytes, which is not rounded up to a power of
  /// two. Its memory returns to the pool when its last slice is released.
  public static func buffer(capacity: Int) -> ByteBuffer {
    guard sizes.contains(capacity), let mapping = acquire(capacity) else {
      return ByteBuffer(exactCapacity: max(1, capacity))
        ?? ByteBufferAllocator().buffer(capacity: capacity)
    }
    return ByteBuffer(
      takingOwnershipOf: UnsafeMutableRawBufferPointer(
        start: mapping.start, count: mapping.byteCount), allocator: allocator, writerIndex: 0)
  }

  /// Frees the unused buffers if none was requested since the last call. Call it once a second.
  public static func releaseIfIdle() {
    let unused = state.withLock { state -> [Mapping] in
      defer { state.isIdle = true }
      guard state.isIdle else { return [] }
      defer { state.spares = Spares() }
      return state.spares.mappings
    }
    for mapping in unused { munmap(mapping.start, mapping.byteCount) }
  }

  private static func acquire(_ capacity: Int) -> Mapping? {
    let byteCount = (capacity + pageBytes - 1) / pageBytes * pageBytes
    let (spare, mayGrow) = state.withLock { state -> (Mapping?, Bool) in
      state.isIdle = false
      guard state.used.count < mappingLimit else { return (nil, false) }
      guard let spare = state.spares.take(byteCount) else { return (nil, true) }
      state.used[spare.address] = spare.byteCount
      return (spare, false)
    }
    guard mayGrow else { return spare }
    let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE
    let start = mmap(nil, byteCount, PROT_READ | PROT_WRITE, flags, -1, 0)
    guard start != MAP_FAILED else { return nil }
    let address = Int(bitPattern: start)
    state.withLock { $0.used[address] = byteCount }
    return Mapping(address: address, byteCount: byteCount)
  }

  private static func release(_ start: UnsafeMutableRawPointer?) {
    let address = Int(bitPattern: start)
    let displaced = state.withLock { state -> [Mapping]? in
      guard let byteCount = state.used.removeValue(forKey: address) else { return nil }
      return state.spares.add(Mapping(address: address, byteCount: byteCount))
    }
    guard let displaced else { return free(start) }
    for mapping in displaced { munmap(mapping.start, mapping.byteCount) }
  }

  /// NIO copies and grows a buffer with that buffer's allocator. The result is ordinary memory.
  private static let allocator = ByteBufferAllocator(
    allocate: { malloc($0) },
    reallocate: { start, oldBytes, newBytes in
      guard let moved = malloc(newBytes) else { return nil }
      if let start { moved.copyMemory(from: start, byteCount: min(oldBytes, newBytes)) }
      BufferPool.release(start)
      return moved
    },
    deallocate: { BufferPool.release($0) },
    copy: { $0.copyMemory(from: $1, byteCount: $2) })
}
