import Support

/// What an index knows about the data of a record.
public struct RecordContent: Hashable, Sendable {
  /// The first eight bytes of the digest; 0 if there is none. Readers compare the whole digest, so
  /// a collision only keeps a block from being cached.
  public var fingerprint: UInt64 = 0
  /// Whether the data is in other records; see ``RecordHeader``.
  public var isLink = false

  /// - Parameter digest: empty if the record shares its data with no other.
  public init(digest: [UInt8] = [], isLink: Bool = false) {
    fingerprint = digest.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    self.isLink = isLink
  }
}

/// Groups the slots of an index by the fingerprint of their data.
///
/// The slots of a group form a ring. One of them, the *holder*, has the record with the data. The
/// ring takes the place of a reference count. Recovery rebuilds it from the records, so a crash
/// cannot leave it wrong. A slot takes 16 bytes, and a group 16 to 32 more.
struct ContentTable: Sendable {
  private struct Row {
    var fingerprint: UInt64 = 0
    var next, previous: UInt32
  }

  /// Ends at the last slot that has had a fingerprint. The MDS's stored manifests have none.
  private var rows = ContiguousArray<Row>()
  private var holders: [UInt64: UInt32] = [:]

  mutating func reserveCapacity(_ count: Int) {
    rows.reserveCapacity(count)
    holders.reserveCapacity(count)
  }

  private func row(_ slot: UInt32) -> Row {
    slot < rows.count ? rows[Int(slot)] : Row(next: slot, previous: slot)
  }

  func fingerprint(of slot: UInt32) -> UInt64 { row(slot).fingerprint }

  /// Returns a group's holder. During recovery, it is a link until the data has been found.
  func holder(of fingerprint: UInt64) -> UInt32? { holders[fingerprint] }

  func isShared(_ slot: UInt32) -> Bool { row(slot).next != slot }

  /// Returns the other slots in the group of `slot`.
  func others(than slot: UInt32) -> some Sequence<UInt32> {
    sequence(first: slot) { row($0).next == slot ? nil : row($0).next }.dropFirst()
  }

  /// Adds a slot that is in no group.
  mutating func add(_ slot: UInt32, _ content: RecordContent) {
    guard content.fingerprint != 0 else { return }
    while rows.count <= slot { rows.append(self.row(UInt32(rows.count))) }
    var row = Row(fingerprint: content.fingerprint, next: slot, previous: slot)
    let holder = holders[content.fingerprint]
    if let holder {
      row.previous = holder
      row.next = rows[Int(holder)].next
      rows[Int(row.next)].previous = slot
      rows[Int(holder)].next = slot
    }
    if holder == nil || !content.isLink {
      holders[content.fingerprint] = slot
    }
    rows[Int(slot)] = row
  }

  /// Takes a slot out of its group. If it was the holder, the group has none afterwards.
  mutating func remove(_ slot: UInt32) {
    guard slot < rows.count else { return }
    let row = rows[Int(slot)]
    rows[Int(row.next)].previous = row.previous
    rows[Int(row.previous)].next = row.next
    rows[Int(slot)] = Row(next: slot, previous: slot)
    if holders[row.fingerprint] == slot { holders[row.fingerprint] = nil }
  }
}

/// The keys that exist only in a disk cache.
extension BlockKey {
  /// The version of the records whose block was removed while links to their data remain.
  static let namelessVersion = FileVersion(file: FileID(high: .max, low: .max), change: 0)

  var isNameless: Bool { version == Self.namelessVersion }

  /// Whether this is the key of a part of a block.
  public var isPart: Bool { index >> 31 == 1 }

  /// The block of which this is a part, or the key itself.
  var whole: BlockKey { isPart ? BlockKey(version: version, index: (index << 1) >> 11) : self }

  /// Returns the key of a part of this block, whose own index is below 2^21.
  /// - Parameter position: below ``BlockLimits/parts``.
  public func part(_ position: Int) -> BlockKey {
    BlockKey(version: version, index: 1 << 31 | index << 10 | UInt32(position))
  }
}
