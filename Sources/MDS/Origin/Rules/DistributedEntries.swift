import Support

/// The entries of a ``DistributionTable``, by ID, by inode and in the order of their last use.
///
/// There may be a million, so they are packed: an entry takes about 70 bytes plus its filehandle
/// and path. A `BoundedCache` of ``Distributed`` values with a second index would take over 400, in
/// small allocations that keep malloc from returning the pages around them.
struct DistributedEntries: Sendable {
  /// The position of a row, or `none`.
  private typealias Link = Int32

  private struct Row {
    var id: UInt64 = 0
    var inode: UInt64 = 0
    var export: UInt32 = 0
    /// Where the other fields end in the row's page. They follow those of the previous row.
    var end: UInt32 = 0
    var older = none
    var newer = none
    /// The next row in the same bucket of `byID`, or the next free row.
    var nextByID = none
    var nextByInode = none
  }

  /// The optional fields that an entry has.
  private enum Field {
    static let source: UInt8 = 1
    static let checkedDay: UInt8 = 2
    static let privateChange: UInt8 = 4
    static let permissionClass: UInt8 = 8
    /// The row is in `byInode`.
    static let checkedInode: UInt8 = 16
  }

  private enum Corruption: ByteReaderError {
    case truncated, invalidVarint
    case trailingBytes(count: Int)
  }

  private static let none: Link = -1
  /// Larger pages have less overhead, but each change copies one.
  private static let rowsPerPage = 32

  private(set) var count = 0
  private var rows: [Row] = []
  /// The packed fields of consecutive rows. A free row has none.
  private var pages: [[UInt8]] = []
  private var holders: [UInt64: Set<MemberID>] = [:]
  /// The buckets of two hash tables with chaining. Both have the same power of two.
  private var byID = [none]
  private var byInode = [none]
  private var oldest = none
  private var newest = none
  private var free = none

  /// The ID of the least recently used entry.
  var oldestID: UInt64? { oldest == Self.none ? nil : self[row: oldest].id }

  /// The entries from the least to the most recently used, decoded one at a time.
  var all: some Sequence<Distributed> {
    sequence(state: oldest) { row -> Distributed? in
      guard row != Self.none else { return nil }
      defer { row = self[row: row].newer }
      return decode(row, withSource: true)
    }
  }

  /// - Parameter withSource: false leaves out `source` and `pack`, and allocates nothing.
  subscript(id: UInt64, withSource withSource: Bool = true) -> Distributed? {
    find(id).map { decode($0, withSource: withSource) }
  }

  /// Returns the IDs of the entries with this `checkedInode`.
  func ids(inode: UInt64) -> [UInt64] {
    var ids: [UInt64] = []
    var row = byInode[bucket(inode)]
    while row != Self.none {
      if self[row: row].inode == inode { ids.append(self[row: row].id) }
      row = self[row: row].nextByInode
    }
    return ids
  }

  /// Calls `body` for each entry, without decoding it.
  func forEachID(_ body: (_ id: UInt64, _ export: UInt32) -> Void) {
    for row in 0..<Link(rows.count) where !range(of: row).isEmpty {
      body(self[row: row].id, self[row: row].export)
    }
  }

  /// Adds an entry with a new ID as the most recently used one.
  mutating func insert(_ entry: Distributed) {
    assert(find(entry.id) == nil)
    if free == Self.none { addFreeRow() }
    let row = free
    free = self[row: row].nextByID
    self[row: row].id = entry.id
    self[row: row].inode = entry.source?.inode ?? 0
    self[row: row].export = entry.export
    if !entry.holders.isEmpty { holders[entry.id] = entry.holders }
    store(Self.encode(entry), in: row)
    index(row)
    connect(older: newest, newer: row)
    connect(older: row, newer: Self.none)
    count += 1
  }

  mutating func remove(_ id: UInt64) -> Distributed? {
    guard let row = find(id) else { return nil }
    let entry = decode(row, withSource: true)
    let idBucket = bucket(id)
    byID[idBucket] = unchain(row, from: byID[idBucket], \.nextByID)
    if let inodeBucket = entry.checkedInode.map(bucket) {
      byInode[inodeBucket] = unchain(row, from: byInode[inodeBucket], \.nextByInode)
    }
    connect(older: self[row: row].older, newer: self[row: row].newer)
    store([], in: row)
    holders[id] = nil
    self[row: row].nextByID = free
    free = row
    count -= 1
    return entry
  }

  /// Makes an entry the most recently used one, and returns it.
  mutating func use(_ id: UInt64) -> Distributed? {
    guard let row = find(id) else { return nil }
    connect(older: self[row: row].older, newer: self[row: row].newer)
    connect(older: newest, newer: row)
    connect(older: row, newer: Self.none)
    return decode(row, withSource: true)
  }

  // MARK: Rows

  private subscript(row row: Link) -> Row {
    get { rows[Int(row)] }
    set { rows[Int(row)] = newValue }
  }

  private func bucket(_ key: UInt64) -> Int { key.hashValue & (byID.count - 1) }

  private func find(_ id: UInt64) -> Link? {
    var row = byID[bucket(id)]
    while row != Self.none, self[row: row].id != id { row = self[row: row].nextByID }
    return row == Self.none ? nil : row
  }

  private mutating func addFreeRow() {
    assert(count == rows.count)
    if rows.count == byID.count {
      byID = Array(repeating: Self.none, count: 2 * rows.count)
      byInode = byID
      for row in 0..<Link(rows.count) { index(row) }
    }
    if rows.count % Self.rowsPerPage == 0 { pages.append([]) }
    free = Link(rows.count)
    rows.append(Row(end: UInt32(pages[page(of: free)].count)))
  }

  private mutating func index(_ row: Link) {
    let idBucket = bucket(self[row: row].id)
    self[row: row].nextByID = byID[idBucket]
    byID[idBucket] = row
    guard pages[page(of: row)][range(of: row).lowerBound] & Field.checkedInode != 0 else { return }
    let inodeBucket = bucket(self[row: row].inode)
    self[row: row].nextByInode = byInode[inodeBucket]
    byInode[inodeBucket] = row
  }

  /// Takes a row out of the chain that starts at `first`, and returns the chain's new start.
  private mutating func unchain(
    _ row: Link, from first: Link, _ next: WritableKeyPath<Row, Link>
  ) -> Link {
    let following = self[row: row][keyPath: next]
    guard first != row else { return following }
    var previous = first
    while self[row: previous][keyPath: next] != row {
      previous = self[row: previous][keyPath: next]
    }
    self[row: previous][keyPath: next] = following
    return first
  }

  /// Makes two rows neighbours in the order of use. `none` stands for an end of the list.
  private mutating func connect(older: Link, newer: Link) {
    if older == Self.none { oldest = newer } else { self[row: older].newer = newer }
    if newer == Self.none { newest = older } else { self[row: newer].older = older }
  }

  // MARK: Pages

  private func page(of row: Link) -> Int { Int(row) / Self.rowsPerPage }

  private func range(of row: Link) -> Range<Int> {
    let start = Int(row) % Self.rowsPerPage == 0 ? 0 : self[row: row - 1].end
    return Int(start)..<Int(self[row: row].end)
  }

  /// Replaces a row's packed fields. The page is allocated anew, so that it has no spare capacity.
  private mutating func store(_ fields: [UInt8], in row: Link) {
    let page = page(of: row)
    let old = range(of: row)
    let growth = fields.count - old.count
    var bytes: [UInt8] = []
    bytes.reserveCapacity(pages[page].count + growth)
    bytes += pages[page][..<old.lowerBound]
    bytes += fields
    bytes += pages[page][old.upperBound...]
    pages[page] = bytes
    for moved in Int(row)..<min(rows.count, (page + 1) * Self.rowsPerPage) {
      rows[moved].end = UInt32(Int(rows[moved].end) + growth)
    }
  }

  private static func encode(_ entry: Distributed) -> [UInt8] {
    var fields: UInt8 = 0
    if entry.source != nil { fields |= Field.source }
    if entry.source?.checkedDay != nil { fields |= Field.checkedDay }
    if entry.privateChange != nil { fields |= Field.privateChange }
    if entry.permissionClass != nil { fields |= Field.permissionClass }
    if entry.checkedInode != nil { fields |= Field.checkedInode }
    var writer = ByteWriter(capacity: 256)
    writer.uint8(fields)
    if let change = entry.privateChange { writer.uint64(change) }
    if let id = entry.permissionClass { writer.uint64(id) }
    if let source = entry.source {
      writer.varint(UInt64(source.handle.count))
      writer.bytes(source.handle)
      writer.varint(UInt64(source.path.count))
      writer.bytes(source.path)
      writer.uint64(UInt64(bitPattern: source.changed))
      writer.varint(source.guards)
      if let day = source.checkedDay { writer.uint32(day) }
    }
    writer.bytes(entry.pack)
    return writer.bytes
  }

  private func decode(_ row: Link, withSource: Bool) -> Distributed {
    let id = self[row: row].id
    var entry = Distributed(id: id, export: self[row: row].export, holders: holders[id] ?? [])
    let range = range(of: row)
    var reader = ByteReader<Corruption>(pages[page(of: row)])
    do throws(Corruption) {
      _ = try reader.part(range.lowerBound)
      let fields = try reader.uint8()
      if fields & Field.privateChange != 0 { entry.privateChange = try reader.uint64() }
      if fields & Field.permissionClass != 0 { entry.permissionClass = try reader.uint64() }
      guard withSource else { return entry }
      if fields & Field.source != 0 {
        entry.source = try Distributed.Source(
          handle: reader.bytes(Int(reader.varint())), path: reader.bytes(Int(reader.varint())),
          inode: self[row: row].inode, changed: Int64(bitPattern: reader.uint64()),
          guards: reader.varint(),
          checkedDay: fields & Field.checkedDay != 0 ? reader.uint32() : nil)
      }
      entry.pack = try reader.bytes(range.upperBound - reader.position)
    } catch {
      preconditionFailure("cannot decode the entry of a distributed file: \(error)")
    }
    return entry
  }
}
