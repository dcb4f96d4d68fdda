import Support
import Testing

@testable import Origin

@Suite struct DistributedEntriesTests {
  private var random = SplitMix64(seed: 1)

  private mutating func bytes(upTo limit: UInt64) -> [UInt8] {
    (0..<random.next() % limit).map { _ in UInt8(truncatingIfNeeded: random.next()) }
  }

  private mutating func optional() -> UInt64? { [nil, 0, random.next()][Int(random.next() % 3)] }

  private mutating func entry(_ id: UInt64) -> Distributed {
    var entry = Distributed(
      id: id, export: UInt32(random.next() % 3), privateChange: optional(),
      permissionClass: optional(), pack: bytes(upTo: 2))
    if let holder = optional() { entry.holders = [MemberID(holder)] }
    if let guards = optional() {
      entry.source = Distributed.Source(
        handle: bytes(upTo: 40), path: bytes(upTo: 200), inode: random.next() % 20,
        changed: Int64(bitPattern: random.next()), guards: guards,
        checkedDay: optional().map { UInt32(truncatingIfNeeded: $0) })
    }
    return entry
  }

  @Test("after random changes, packed entries have the values and the order of a BoundedCache")
  mutating func reference() throws {
    var packed = DistributedEntries()
    var plain = BoundedCache<UInt64, Distributed>(capacity: .max)
    for step in 0..<4000 {
      let id = random.next() % 200
      var access = plain[id]
      access?.source = nil
      access?.pack = []
      try #require(packed[id] == plain[id] && packed[id, withSource: false] == access)
      let isUse = random.next() % 4 == 0
      let found = isUse ? packed.use(id) : packed.remove(id)
      let expected = isUse ? plain.use(id) : plain.removeValue(forKey: id)
      try #require(found == expected)
      // The table fills and drains in turn.
      if !isUse, step / 1000 % 2 == 0, random.next() % 4 > 0 {
        let new = entry(id)
        packed.insert(new)
        plain[id] = new
      }
      try #require(packed.count == plain.count && packed.oldestID == plain.oldest?.key)
      guard step % 50 == 0 else { continue }
      try #require(Array(packed.all) == plain.map(\.value))
      var exports: [UInt64: UInt32] = [:]
      packed.forEachID { exports[$0] = $1 }
      try #require(exports == Dictionary(uniqueKeysWithValues: plain.map { ($0, $1.export) }))
      for inode in UInt64(0)..<20 {
        let ids = plain.filter { $0.value.checkedInode == inode }.map(\.key)
        try #require(packed.ids(inode: inode).sorted() == ids.sorted())
      }
    }
  }
}
