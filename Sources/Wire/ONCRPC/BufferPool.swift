import Glibc
@_spi(CustomByteBufferAllocator) public import NIOCore
import Synchronization

/// The process's memory for blocks and the records that carry them. It is thread-safe.
///
/// Blocks are allocated on many threads and outlive the request that caused them. malloc would
/// keep a freed block in the arena of the thread that allocated it, so that a process would use the
/// sum of its threads' peaks. Here any thread reuses it, without page faults.
///
/// The pool counts each buffer once, however many caches and queues share it. An allocation never
/// fails: beyond the limit, the pool keeps no unused buffers, and ``excessBytes`` tells the memory
/// cache how much to give up.
public enum BufferPool {
  /// The sizes that are reused. Other sizes come from malloc.
  private static let sizes = (64 << 10)...(2 << 20)
  /// The maximum size of the unused buffers in a process without a limit.
  private static let spareLimitBytes = 16 << 20
  /// The number of buffers in use beyond which more come from malloc. Each can take one of the
  /// 65,530 mappings that a process may have by default.
  private static let mappingLimit = 16_384
  /// The size of a huge page. Such pages save most page faults and TLB misses.
  private static let hugeBytes = 2 << 20
  private static let pageBytes = Int(getpagesize())

  struct Mapping: Equatable {
    var address: Int
    var byteCount: Int

    init(_ addresses: Range<Int>) {
      address = addresses.lowerBound
      byteCount = addresses.count
    }

    var start: UnsafeMutableRawPointer? { UnsafeMutableRawPointer(bitPattern: address) }
    var end: Int { address + byteCount }

    func unmap() { if byteCount > 0 { munmap(start, byteCount) } }
  }

  /// The unused memory, oldest first. Compressed blocks have all sizes, so adjacent buffers are
  /// merged and divided anew. Otherwise each size would need its own peak of fresh pages.
  struct Spares {
    private(set) var mappings: [Mapping] = []
    private var byteCount = 0

    /// Cuts a buffer from the newest range that is long enough. It may still be in the CPU cache.
    mutating func take(_ wanted: Int) -> Mapping? {
      mappings.lastIndex { $0.byteCount >= wanted }.map { cut(wanted, from: $0) }
    }

    mutating func add(_ mapping: Mapping) {
      var merged = mapping
      if let before = mappings.lastIndex(where: { $0.end == mapping.address }) {
        merged = Mapping(mappings.remove(at: before).address..<merged.end)
      }
      if let after = mappings.lastIndex(where: { $0.address == mapping.end }) {
        merged = Mapping(merged.address..<mappings.remove(at: after).end)
      }
      mappings.append(merged)
      byteCount += mapping.byteCount
    }

    /// Removes and returns the oldest memory, until at most `limitBytes` are left.
    mutating func trim(to limitBytes: Int) -> [Mapping] {
      var removed: [Mapping] = []
      while byteCount > max(0, limitBytes) {
        removed.append(cut(min(mappings[0].byteCount, hugeBytes), from: 0))
      }
      return removed
    }

    private mutating func cut(_ wanted: Int, from index: Int) -> Mapping {
      let whole = mappings[index]
      mappings[index].byteCount -= wanted
      if wanted == whole.byteCount { mappings.remove(at: index) }
      byteCount -= wanted
      return Mapping(whole.end - wanted..<whole.end)
    }
  }

  private struct State {
    var spares = Spares()
    /// The buffers in use, by address.
    var used: [Int: (byteCount: Int, isMapped: Bool)] = [:]
    /// The addresses from which new buffers are cut.
    var fresh = 0..<0
    var mappedCount = 0
    var usedBytes = 0
    var limitBytes: Int?
    var isIdle = true
  }

  private static let state = Mutex(State())

  /// The number of unused buffers.
  public static var spareCount: Int { state.withLock { $0.spares.mappings.count } }

  /// The total size of the buffers in use, in bytes.
  public static var usedBytes: Int { state.withLock { $0.usedBytes } }

  /// The bytes in use beyond 15/16 of the limit. The last sixteenth is left for unused buffers.
  public static var excessBytes: Int {
    state.withLock { max(0, $0.usedBytes - ($0.limitBytes ?? .max) / 16 * 15) }
  }

  /// Sets the limit for all buffers, used and unused.
  public static func setLimit(bytes: Int) { change { $0.limitBytes = bytes } }

  /// Counts block bytes that are allocated elsewhere, or with a negative number their release.
  public static func charge(_ byteCount: Int) { change { $0.usedBytes += byteCount } }

  /// Returns an empty buffer for at least `capacity` bytes, which is not rounded up to a power of
  /// two. Its memory returns to the pool when its last slice is released.
  public static func buffer(capacity: Int) -> ByteBuffer {
    let mapping = sizes.contains(capacity) ? acquire(capacity) : nil
    let byteCount = mapping?.byteCount ?? max(1, capacity)
    guard let start = mapping?.start ?? malloc(byteCount) else {
      return ByteBufferAllocator().buffer(capacity: capacity)
    }
    change { state in
      state.used[Int(bitPattern: start)] = (byteCount, mapping != nil)
      state.usedBytes += byteCount
      if mapping != nil { state.mappedCount += 1 }
    }
    return ByteBuffer(
      takingOwnershipOf: UnsafeMutableRawBufferPointer(start: start, count: byteCount),
      allocator: allocator, writerIndex: 0)
  }

  /// Frees the unused buffers if none was requested since the last call. Call it once a second.
  public static func releaseIfIdle() {
    let unused = state.withLock { state -> [Mapping] in
      defer { state.isIdle = true }
      guard state.isIdle else { return [] }
      defer {
        state.spares = Spares()
        state.fresh = 0..<0
      }
      return state.spares.mappings + [Mapping(state.fresh)]
    }
    for mapping in unused { mapping.unmap() }
  }

  /// Changes the state, and frees the unused buffers for which there is no room afterwards.
  private static func change(_ body: (inout State) -> Void) {
    let surplus = state.withLock { state in
      body(&state)
      return state.spares.trim(to: state.limitBytes.map { $0 - state.usedBytes } ?? spareLimitBytes)
    }
    for mapping in surplus { mapping.unmap() }
  }

  private static func acquire(_ capacity: Int) -> Mapping? {
    let byteCount = (capacity + pageBytes - 1) / pageBytes * pageBytes
    return state.withLock { state in
      state.isIdle = false
      if let spare = state.spares.take(byteCount) { return spare }
      guard state.mappedCount < mappingLimit else { return nil }
      if state.fresh.count < byteCount {
        if !state.fresh.isEmpty { state.spares.add(Mapping(state.fresh)) }
        state.fresh = mapHugePages()
        guard !state.fresh.isEmpty else { return nil }
      }
      defer { state.fresh = state.fresh.dropFirst(byteCount) }
      return Mapping(state.fresh.prefix(byteCount))
    }
  }

  /// Maps 8 MiB, aligned for transparent huge pages. Returns an empty range if that fails.
  private static func mapHugePages() -> Range<Int> {
    let mapped = mmap(
      nil, 5 * hugeBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    guard mapped != MAP_FAILED else { return 0..<0 }
    let start = Int(bitPattern: mapped)
    let aligned = (start + hugeBytes - 1) / hugeBytes * hugeBytes
    Mapping(start..<aligned).unmap()
    Mapping(aligned + 4 * hugeBytes..<start + 5 * hugeBytes).unmap()
    _ = madvise(UnsafeMutableRawPointer(bitPattern: aligned), 4 * hugeBytes, MADV_HUGEPAGE)
    return aligned..<aligned + 4 * hugeBytes
  }

  private static func release(_ start: UnsafeMutableRawPointer?) {
    var isMapped = false
    change { state in
      let address = Int(bitPattern: start)
      guard let buffer = state.used.removeValue(forKey: address) else { return }
      state.usedBytes -= buffer.byteCount
      isMapped = buffer.isMapped
      guard isMapped else { return }
      state.mappedCount -= 1
      state.spares.add(Mapping(address..<address + buffer.byteCount))
    }
    if !isMapped { free(start) }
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
