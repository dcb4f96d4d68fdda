import NIOCore
import Synchronization
import XDR

/// Records in a mapped file, which change together or not at all if the process is killed.
///
/// The file consists of cells of 256 bytes. The first has the magic number and the number of the
/// last complete transaction. A record takes one further cell, or a chain of them.
///
///     struct cell {
///         uint64_t added;      /* the transaction; 0 unless a record starts here */
///         uint64_t removed;    /* the transaction, or 0 */
///         uint32_t next;       /* the cell with the following bytes, or 0 */
///         opaque   bytes<232>;
///     };
struct RecordFile: Sendable {
  /// The number of a record's first cell.
  typealias Place = Int32

  private static let cellBytes = 256
  private static let payloadBytes = cellBytes - 24

  private let file: MappedFile
  /// The `next` of each cell.
  private var links: [Place] = [0]
  private var freeCells: [Place] = []
  /// The records that the current transaction has removed.
  private var removed: [Place] = []
  private var transaction: UInt64 = 1

  /// Creates a file without records.
  init(creating path: String, magic: UInt64) throws(IOError) {
    file = try MappedFile(creating: path)
    try file.grow(to: 16 * Self.cellBytes)
    file.store(in: 0..<8) { $0.uint64(magic) }
  }

  /// The size of the file, and how much of it the records take.
  var size: (bytes: Int, usedBytes: Int) {
    (file.byteCount, (links.count - freeCells.count) * Self.cellBytes)
  }

  private static func range(of cell: Place, from offset: Int = 0) -> Range<Int> {
    Int(cell) * cellBytes + offset..<Int(cell + 1) * cellBytes
  }

  /// - Throws: if the file cannot grow. It must not be changed any further then.
  mutating func add(_ record: ByteBuffer) throws(IOError) -> Place {
    var next = Place(0)
    // The chain is written from its end.
    for index in (0...(record.readableBytes - 1) / Self.payloadBytes).reversed() {
      let start = index * Self.payloadBytes
      let cell = if let free = freeCells.popLast() { free } else { try addCell() }
      let part = start..<min(record.readableBytes, start + Self.payloadBytes)
      file.store(in: Self.range(of: cell)) { fields in
        fields.uint64(start == 0 ? transaction : 0)
        fields.uint64(0)
        fields.uint32(UInt32(next))
        fields.uint32(UInt32(part.count))
        fields.copy(part, of: record)
      }
      links[Int(cell)] = next
      next = cell
    }
    return next
  }

  private mutating func addCell() throws(IOError) -> Place {
    if links.count * Self.cellBytes == file.byteCount {
      try file.grow(to: file.byteCount + min(file.byteCount, 1 << 20))
    }
    links.append(0)
    return Place(links.count - 1)
  }

  mutating func remove(_ place: Place) {
    file.store(in: Self.range(of: place, from: 8)) { $0.uint64(transaction) }
    removed.append(place)
  }

  /// Completes the transaction, and erases the records that it has removed.
  mutating func commit() {
    // The fences keep the compiler from reordering the stores.
    atomicMemoryFence(ordering: .releasing)
    file.store(in: 8..<16) { $0.uint64(transaction) }
    transaction += 1
    while var cell = removed.popLast() {
      atomicMemoryFence(ordering: .releasing)
      file.store(in: Self.range(of: cell)) { $0.uint64(0) }
      atomicMemoryFence(ordering: .releasing)
      while cell != 0 {
        file.store(in: Self.range(of: cell)) { $0.zeros(Self.cellBytes) }
        freeCells.append(cell)
        cell = links[Int(cell)]
      }
    }
  }

  /// Returns the records in the contents of such a file, in no particular order.
  static func records(in contents: ByteBuffer) -> [ByteBuffer] {
    let last: UInt64 = contents.integer(at: 8) ?? 0
    var unvisited = Set((1..<max(1, contents.readableBytes / cellBytes)).map(Place.init))
    func bytes(from first: Place) -> ByteBuffer? {
      var (record, cell) = (ByteBuffer(), first)
      while cell != 0 {
        guard unvisited.remove(cell) != nil, case let start = range(of: cell).lowerBound,
          let next: Place = contents.integer(at: start + 16),
          let count: UInt32 = contents.integer(at: start + 20), count <= payloadBytes,
          let part = contents.getSlice(at: contents.readerIndex + start + 24, length: Int(count))
        else { return nil }
        record.writeImmutableBuffer(part)
        cell = next
      }
      return record
    }
    return Array(unvisited).compactMap { cell in
      let start = range(of: cell).lowerBound
      guard let added: UInt64 = contents.integer(at: start), added != 0, added <= last,
        let removed: UInt64 = contents.integer(at: start + 8), removed == 0 || removed > last
      else { return nil }
      return bytes(from: cell)
    }
  }
}
