import Etcd
import Exports
import Support

/// Stores documents of any size in etcd. Appends are atomic and durable too.
///
/// ```
/// PREFIX/state/NAME                   the head: version, bytes in chunks, the remaining bytes
/// PREFIX/state/NAME/VERSION/OFFSET    a chunk
/// ```
///
/// A small document is only a head. Chunks are written first and become visible with the head, in
/// the transaction that also deletes all other versions.
package struct EtcdStateStore: StateStore {
  /// The timeout of one request. It covers an election in etcd.
  static let timeout = Duration.seconds(5)
  /// Well below etcd's request limit of 1.5 MiB, because other writes wait for a chunk.
  private static let chunkBytes = 256 << 10
  private static let pageBytes = 1 << 20
  /// The maximum content of a head. Each append rewrites it; a lower limit makes more keys.
  private static let tailLimit = 256

  struct Head {
    var version = UInt64.random(in: 0...UInt64.max)
    var chunkedBytes = 0
    var tail: [UInt8] = []
    /// The revision at which it was written; 0 if it is not stored.
    var revision: Int64 = 0
    /// Whether this process wrote it, in which case the document has no other chunks.
    var isWrittenHere = false

    var encoded: [UInt8] {
      var writer = ByteWriter()
      writer.uint64(version)
      writer.uint64(UInt64(chunkedBytes))
      writer.bytes(tail)
      return writer.bytes
    }
  }

  let client: EtcdClient
  /// The cluster's key prefix, which ends with a slash.
  let prefix: String
  /// Nil on a standby, which can only read.
  var writer: EtcdWriter?

  package init(client: EtcdClient, prefix: String) {
    self.client = client
    self.prefix = prefix
  }

  init(client: EtcdClient, prefix: String, writer: EtcdWriter) {
    self.client = client
    self.prefix = prefix
    self.writer = writer
  }

  package var location: String { "etcd" }
  package var isShared: Bool { true }

  package func read(_ name: String) throws(StateStoreError) -> [UInt8]? {
    do {
      // The chunks disappear if the document is replaced meanwhile.
      for _ in 0..<3 {
        guard let head = try readHead(name) else { return nil }
        if let bytes = try readChunks(name, head) { return bytes + head.tail }
      }
      throw CorruptDocument()
    } catch {
      throw StateStoreError("cannot read \(key(name)) from etcd: \(error)")
    }
  }

  package func replace(_ name: String, with bytes: [UInt8]) throws(StateStoreError) {
    try change(name) { writer in
      _ = writer.takeHead(of: name)
      if bytes.count > Self.chunkBytes {
        // Without this, repeated failures would each leave their chunks behind.
        let current = try readHead(name) ?? Head()
        try writer.write(garbage(name, current), if: [.modified(key(name), at: current.revision)])
      }
      try extend(name, Head(), by: bytes, if: [], writer)
    }
  }

  package func append(_ bytes: [UInt8], to name: String) throws(StateStoreError) {
    try change(name) { writer in
      guard let head = try writer.takeHead(of: name) ?? readHead(name) else {
        throw StateStoreError("it does not exist")
      }
      // A write that timed out may still change the head after it was read.
      try extend(name, head, by: bytes, if: [.modified(key(name), at: head.revision)], writer)
    }
  }

  package func remove(_ name: String) throws(StateStoreError) {
    try change(name) { writer in
      _ = writer.takeHead(of: name)
      try writer.write([.delete(key(name)), .deleteRange(chunkKeys(name))])
    }
  }

  // MARK: Keys

  func key(_ name: String) -> String { prefix + "state/" + name }

  /// The keys of all chunks. "0" is the character after "/".
  private func chunkKeys(_ name: String) -> Range<String> { "\(key(name))/"..<"\(key(name))0" }

  private func chunkKey(_ name: String, _ head: Head, _ offset: Int) -> String {
    let numbers = [head.version, UInt64(offset)].map { number -> String in
      let digits = String(number, radix: 16)
      return String(repeating: "0", count: 16 - digits.count) + digits
    }
    return "\(key(name))/\(numbers.joined(separator: "/"))"
  }

  // MARK: Reading

  private func readHead(_ name: String) throws -> Head? {
    guard let entry = try client.wait(for: .get(key(name)), timeout: Self.timeout) else {
      return nil
    }
    var reader = ByteReader<CorruptDocument>(entry.value)
    let version = try reader.uint64()
    guard let count = UInt32(exactly: try reader.uint64()) else { throw CorruptDocument() }
    return Head(
      version: version, chunkedBytes: Int(count), tail: Array(reader.rest),
      revision: entry.modRevision)
  }

  /// Returns nil if a chunk is missing.
  private func readChunks(_ name: String, _ head: Head) throws -> [UInt8]? {
    var bytes: [UInt8] = []
    while bytes.count < head.chunkedBytes {
      let end = min(bytes.count + Self.pageBytes, head.chunkedBytes)
      let keys = chunkKey(name, head, bytes.count)..<chunkKey(name, head, end)
      let page = try client.wait(
        for: .range(keys, expectedBytes: end - bytes.count), timeout: Self.timeout)
      for chunk in page {
        guard chunk.key == chunkKey(name, head, bytes.count) else { return nil }
        bytes += chunk.value
      }
      guard bytes.count >= end else { return nil }
    }
    return bytes.count == head.chunkedBytes ? bytes : nil
  }

  // MARK: Writing

  private func change(_ name: String, _ body: (EtcdWriter) throws -> Void) throws(StateStoreError) {
    do {
      guard let writer else { throw StateStoreError("this MDS is not the leader") }
      try body(writer)
    } catch {
      throw StateStoreError("cannot write \(key(name)) to etcd: \(error)")
    }
  }

  private func extend(
    _ name: String, _ base: Head, by bytes: [UInt8], if conditions: [EtcdCondition],
    _ writer: EtcdWriter
  ) throws {
    var head = base
    var rest = ArraySlice(base.tail + bytes)
    var operations: [EtcdOperation] = []
    while rest.count > Self.tailLimit {
      if !operations.isEmpty { try writer.write(operations, if: conditions) }
      let chunk = Array(rest.prefix(Self.chunkBytes))
      // An interrupted append left chunks only at multiples of the chunk size from here. Each is
      // either overwritten or beyond the new end.
      operations = [.put(chunkKey(name, head, head.chunkedBytes), chunk)]
      head.chunkedBytes += chunk.count
      rest = rest.dropFirst(chunk.count)
    }
    head.tail = Array(rest)
    operations.append(.put(key(name), head.encoded))
    if !base.isWrittenHere { operations += garbage(name, head) }
    head.revision = try writer.write(operations, if: conditions)
    head.isWrittenHere = true
    writer.keep(head, of: name)
  }

  /// Returns the operations that delete all chunks that `head` does not refer to.
  private func garbage(_ name: String, _ head: Head) -> [EtcdOperation] {
    let all = chunkKeys(name)
    return [
      .deleteRange(all.lowerBound..<chunkKey(name, head, 0)),
      .deleteRange(chunkKey(name, head, head.chunkedBytes)..<all.upperBound),
    ]
  }
}

/// A value in etcd that no MDS can have written.
struct CorruptDocument: ByteReaderError, CustomStringConvertible {
  static var truncated: Self { Self() }
  static var invalidVarint: Self { Self() }
  static func trailingBytes(count: Int) -> Self { Self() }

  var description: String { "the document is incomplete or corrupt; restore etcd from a snapshot" }
}
