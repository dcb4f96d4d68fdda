import Foundation
import Glibc
import NIOCore
import Synchronization
import TestSupport

@testable import BlockStore

extension TemporaryDirectory {
  /// A path inside the directory at which a cache can be created.
  var cache: String { path + "/cache" }

  /// Whether any file of the cache contains these bytes.
  func holds(_ bytes: ByteBuffer) -> Bool {
    let wanted = Data(bytes.readableBytesView.prefix(64))
    return Self.files(cache).keys.contains { name in
      let content = try? Data(contentsOf: URL(fileURLWithPath: cache + "/" + name))
      return content?.range(of: wanted) != nil
    }
  }

  /// The files of a directory with their sizes in bytes.
  static func files(_ path: String) -> [String: Int] {
    var found: [String: Int] = [:]
    guard let stream = opendir(path) else { return [:] }
    defer { closedir(stream) }
    while let entry = readdir(stream) {
      let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
        String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
      }
      var status = stat()
      if stat("\(path)/\(name)", &status) == 0, status.st_mode & S_IFMT == S_IFREG {
        found[name] = Int(status.st_size)
      }
    }
    return found
  }

  /// Copies the cache's current files, which simulates the state after a crash.
  func snapshot(_ name: String) -> String {
    let target = "\(path)/\(name)"
    mkdir(target, 0o700)
    for (name, _) in Self.files(cache) where name != "lock" {
      Self.write(Self.read("\(cache)/\(name)"), to: "\(target)/\(name)")
    }
    return target
  }

  static func read(_ path: String) -> ByteBuffer {
    guard let file = try? OpenFile(path: path, flags: O_RDONLY),
      let byteCount = try? file.byteCount(),
      let bytes = try? SystemBlockFileIO().read(byteCount, from: file.descriptor, at: 0)
    else { return ByteBuffer() }
    return bytes
  }

  static func write(_ bytes: ByteBuffer, to path: String) {
    guard let file = try? OpenFile(path: path, flags: O_WRONLY | O_CREAT | O_TRUNC) else { return }
    try? SystemBlockFileIO().write(bytes, ByteBuffer(), to: file.descriptor, at: 0)
  }

  static func delete(_ path: String) { try? FileManager.default.removeItem(atPath: path) }
}

/// A 2 MiB file system, if this process may mount one. It is unmounted when released.
final class SmallFileSystem: Sendable {
  private let directory = TemporaryDirectory()
  var path: String { directory.path }

  init?() {
    guard mount("tmpfs", path, "tmpfs", 0, "size=2m") == 0 else { return nil }
  }

  deinit { umount2(path, CInt(MNT_DETACH)) }
}

/// File I/O with fault injection.
final class FailingBlockFileIO: BlockFileIO {
  let system = SystemBlockFileIO()
  /// The errno with which every write fails, or 0.
  let writeErrno = Atomic<CInt>(0)
  /// The errno with which every read fails, or 0.
  let readErrno = Atomic<CInt>(0)
  /// The number of bytes that a failing write stores before it fails.
  let tornBytes = Atomic<Int>(0)
  /// The errno with which every truncation fails, or 0.
  let truncateErrno = Atomic<CInt>(0)
  let reportedFreeBytes = Atomic<Int>(.max)
  let writeCount = Atomic<Int>(0)
  /// Reads block while this lock is held.
  let reading = Mutex(())
  /// Writes block while this lock is held.
  let writing = Mutex(())

  func write(
    _ header: ByteBuffer, _ payload: ByteBuffer, to file: CInt, at offset: Int
  ) throws(BlockFileError) {
    writing.withLock { _ in }
    writeCount.wrappingAdd(1, ordering: .relaxed)
    let code = writeErrno.load(ordering: .relaxed)
    guard code != 0 else { return try system.write(header, payload, to: file, at: offset) }
    var whole = header
    whole.writeImmutableBuffer(payload)
    let torn = min(tornBytes.load(ordering: .relaxed), whole.readableBytes)
    let part = whole.getSlice(at: whole.readerIndex, length: torn) ?? ByteBuffer()
    try system.write(part, ByteBuffer(), to: file, at: offset)
    throw BlockFileError(operation: "pwritev", errno: code)
  }

  func read(_ byteCount: Int, from file: CInt, at offset: Int) throws(BlockFileError) -> ByteBuffer
  {
    reading.withLock { _ in }
    let code = readErrno.load(ordering: .relaxed)
    guard code == 0 else { throw BlockFileError(operation: "pread", errno: code) }
    return try system.read(byteCount, from: file, at: offset)
  }

  func truncate(_ file: CInt, to offset: Int) throws(BlockFileError) {
    let code = truncateErrno.load(ordering: .relaxed)
    guard code == 0 else { throw BlockFileError(operation: "ftruncate", errno: code) }
    try system.truncate(file, to: offset)
  }

  func freeBytes(of file: CInt) throws(BlockFileError) -> Int {
    min(reportedFreeBytes.load(ordering: .relaxed), try system.freeBytes(of: file))
  }
}
