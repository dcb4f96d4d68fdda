// This is the only file in this module that passes pointers to libxxhash.

import CXXHash
import NIOCore

/// XXH3-128 of the readable bytes, with seed 0, as its upper and lower half.
public func xxh3Hash128(_ buffer: ByteBuffer) -> (high: UInt64, low: UInt64) {
  buffer.withUnsafeReadableBytes { bytes in
    let hash = cxxhash_128(bytes.baseAddress, bytes.count)
    return (hash.high64, hash.low64)
  }
}

/// XXH3-64 of the readable bytes under `seed`.
public func xxh3Hash64(_ buffer: ByteBuffer, seed: UInt64) -> UInt64 {
  buffer.withUnsafeReadableBytes { bytes in
    cxxhash_64(bytes.baseAddress, bytes.count, seed)
  }
}

/// XXH3-64 of the bytes, with seed 0.
public func xxh3Hash64(_ bytes: [UInt8]) -> UInt64 {
  bytes.withUnsafeBytes { cxxhash_64($0.baseAddress, $0.count, 0) }
}
