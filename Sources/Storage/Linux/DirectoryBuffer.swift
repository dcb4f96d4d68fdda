import CLinux
import Glibc

/// A buffer of directory records that were read ahead of the client. It owns its bytes.
package struct DirectoryBuffer: Sendable {
  private static let bufferBytes = 16_384
  private var bytes: [UInt8] = []
  private var position = 0

  package init() {}

  /// Calls `body` with the next record, or returns nil if the buffer is exhausted. The buffer
  /// advances only if `body` returns `isConsumed`.
  package mutating func next<R>(
    _ body: (DirectoryRecord) -> (isConsumed: Bool, result: R)
  ) -> R? {
    let outcome = bytes.withUnsafeBytes { bytes -> (Int, R)? in
      guard position < bytes.count, let record = DirectoryRecord(bytes, at: position) else {
        return nil
      }
      let (isConsumed, result) = body(record)
      return (isConsumed ? record.recordLength : 0, result)
    }
    guard let (consumedBytes, result) = outcome else { return nil }
    position += consumedBytes
    return result
  }

  /// - Returns: false at the end of the directory.
  package mutating func refill(_ directory: Descriptor) throws(Errno) -> Bool {
    position = 0
    var failure: Errno?
    bytes = [UInt8](unsafeUninitializedCapacity: Self.bufferBytes) { buffer, count in
      do throws(Errno) {
        count = try Linux.readEntries(directory, into: UnsafeMutableRawBufferPointer(buffer))
      } catch {
        failure = error
        count = 0
      }
    }
    if let failure { throw failure }
    return !bytes.isEmpty
  }
}

/// One record of `getdents64` in a buffer.
package struct DirectoryRecord {
  /// The entry's inode number. For a mount point, that of the covered directory.
  package let ino: UInt64
  /// The `lseek` offset of the next record.
  package let nextOffset: Int64
  package let name: UnsafePointer<CChar>
  package let nameLength: Int
  let recordLength: Int

  /// - Returns: nil if no complete record lies at `offset`.
  package init?(_ buffer: UnsafeRawBufferPointer, at offset: Int) {
    let nameOffset = Int(CLINUX_DIRENT_NAME)
    guard let base = buffer.baseAddress, buffer.count - offset > nameOffset else { return nil }
    let record = base + offset
    ino = record.loadUnaligned(as: UInt64.self)
    nextOffset = record.loadUnaligned(
      fromByteOffset: Int(CLINUX_DIRENT_OFF), as: Int64.self)
    recordLength = Int(
      record.loadUnaligned(fromByteOffset: Int(CLINUX_DIRENT_RECLEN), as: UInt16.self))
    guard recordLength > nameOffset, recordLength <= buffer.count - offset else { return nil }
    name = (record + nameOffset).assumingMemoryBound(to: CChar.self)
    nameLength = strnlen(name, recordLength - nameOffset)
  }

  package var nameBytes: [UInt8] {
    Array(UnsafeRawBufferPointer(start: name, count: nameLength))
  }
}
