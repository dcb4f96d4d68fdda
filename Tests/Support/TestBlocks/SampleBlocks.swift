import BlockCache
import NIOCore
import Support

@testable import BlockStore

/// A key of file number `file`, version `change`, block `index`.
func key(_ file: UInt64, _ index: UInt32 = 0, change: UInt64 = 1) -> BlockKey {
  BlockKey(
    version: FileVersion(file: FileID(high: ~file, low: file), change: change), index: index)
}

/// One MiB of incompressible data.
private let noise: ByteBuffer = {
  var state: UInt64 = 1
  var buffer = ByteBufferAllocator().buffer(capacity: 1 << 20)
  for _ in 0..<1 << 17 {
    state = (state &+ 0x9E37_79B9_7F4A_7C15) &* 0xBF58_476D_1CE4_E5B9
    buffer.writeInteger(state ^ state >> 29)
  }
  return buffer
}()

/// Returns data unique to `key`: its name, then noise for odd files or zeros for even ones.
func plain(_ key: BlockKey, _ byteCount: Int) -> ByteBuffer {
  var buffer = ByteBuffer(string: "\(key.version.file.low) \(key.version.change) \(key.index)\n")
  let rest = max(0, byteCount - buffer.readableBytes)
  if key.version.file.low % 2 == 1, let tail = noise.getSlice(at: 0, length: rest) {
    buffer.writeImmutableBuffer(tail)
  } else {
    buffer.writeRepeatingByte(0, count: rest)
  }
  return buffer
}

func block(_ key: BlockKey, _ byteCount: Int = 20_000) -> StoredBlock {
  StoredBlock.compressing(plain(key, byteCount))
}

extension BlockStore {
  /// Stores the sample block for `key`.
  func put(_ key: BlockKey, _ byteCount: Int = 20_000) {
    enqueue(block(key, byteCount), for: key)
  }

  /// Waits until the write queue is empty.
  func flush() {
    while statistics.waitingBytes > 0 { checkpoint() }
    checkpoint()
  }
}
