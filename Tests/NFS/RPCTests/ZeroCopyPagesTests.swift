import Glibc
import NIOCore
import Testing

@testable import RPC

/// Returns a buffer in which every page is unique, also across seeds.
func pages(_ byteCount: Int, seed: UInt32) -> ByteBuffer {
  var bytes = ByteBuffer(repeating: UInt8(truncatingIfNeeded: seed), count: byteCount)
  for place in stride(from: 0, to: byteCount - 8, by: 1024) {
    bytes.setInteger(UInt64(seed) << 32 | UInt64(place), at: place)
  }
  return bytes
}

extension ByteBuffer {
  /// The address and length of the readable bytes, valid while the buffer lives.
  var piece: iovec {
    withUnsafeReadableBytes {
      iovec(iov_base: UnsafeMutableRawPointer(mutating: $0.baseAddress), iov_len: $0.count)
    }
  }
}

@Suite struct ZeroCopyPagesTests {
  @Test(
    "buffers that are too short, too long or not whole pages are refused",
    arguments: [0, 32 << 10, (64 << 10) + 4, 2 << 20])
  func refused(byteCount: Int) {
    #expect(ZeroCopyPages.copy(of: pages(byteCount, seed: 1)) == nil)
  }

  @Test("only long slices of zero-copy pages are sent without copying")
  func pieces() throws {
    let usual = pages(256 << 10, seed: 1)
    let zeroCopy = try #require(ZeroCopyPages.copy(of: usual))
    #expect(zeroCopy == usual)
    #expect(!ZeroCopyPages.wantsZeroCopy(usual.piece))
    let slices = [100 << 10, 4096].compactMap { zeroCopy.getSlice(at: 12, length: $0) }
    #expect(slices.map { ZeroCopyPages.wantsZeroCopy($0.piece) } == [true, false])
  }

  @Test("modifying a shared buffer modifies a copy in ordinary memory")
  func changed() throws {
    let zeroCopy = try #require(ZeroCopyPages.copy(of: pages(64 << 10, seed: 1)))
    var changed = zeroCopy
    changed.setInteger(UInt64.max, at: 0)
    changed.writeRepeatingByte(1, count: 1 << 20)
    #expect(!ZeroCopyPages.wantsZeroCopy(changed.piece))
    #expect(zeroCopy == pages(64 << 10, seed: 1))
  }
}
