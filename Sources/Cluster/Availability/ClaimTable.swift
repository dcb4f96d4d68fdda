import Support

/// The blocks that each member claims to hold, indexed by file version.
///
/// Members that hold the same blocks of a version share one bitmap, as do all that have the whole
/// file or that ran the same program from it. Without that, a hundred nodes with the same image
/// would take sixty times the memory.
struct ClaimTable: Sendable {
  /// A bitmap and the members that hold exactly those blocks.
  struct Claim: Sendable {
    var blocks: BlockBitmap
    var members = MemberSet()
  }

  /// The maximum number of blocks counted per claim (16 GiB in blocks of 256 KiB), so that a member
  /// cannot avoid eviction by claiming one run of four billion blocks.
  private static let countedBlocks = 1 << 16

  private var rows = VersionTable<[Claim]>()
  /// The memory that all claims take.
  private(set) var bytes = 0

  /// The number of versions with at least one claim.
  var versionCount: Int { rows.count }

  /// Returns the memory that a claim takes if no other member has one on its version.
  static func unsharedBytes(_ blocks: BlockBitmap) -> Int {
    guard !blocks.isEmpty else { return 0 }
    var claim = Claim(blocks: blocks)
    claim.members.insert(0)
    return bytes(of: [claim])
  }

  func claims(on version: FileVersion) -> [Claim] { rows[version] ?? [] }

  /// Returns the blocks that the member in `slot` claims, which may be none.
  func blocks(of version: FileVersion, claimedBy slot: Int) -> BlockBitmap {
    claims(on: version).first { $0.members.contains(slot) }?.blocks ?? BlockBitmap()
  }

  /// Returns the versions from `first` up to but excluding `end` on which the member in `slot` has
  /// a claim, in no particular order.
  func versions(
    claimedBy slot: Int, from first: FileVersion = .lowest, before end: FileVersion? = nil
  ) -> [FileVersion] {
    var versions: [FileVersion] = []
    for (version, row) in rows.shards(from: first, through: end).joined()
    where !version.precedes(first) && end.map(version.precedes) != false {
      if row.contains(where: { $0.members.contains(slot) }) { versions.append(version) }
    }
    return versions
  }

  /// Replaces the claim of the member in `slot` on a version.
  mutating func set(_ blocks: BlockBitmap, of version: FileVersion, claimedBy slot: Int) {
    var growth = 0
    rows.update(version) { stored in
      var row = stored.take() ?? []
      growth -= Self.bytes(of: row)
      if let index = row.firstIndex(where: { $0.members.contains(slot) }) {
        row[index].members.remove(slot)
        if row[index].members.isEmpty { row.remove(at: index) }
      }
      if let index = row.firstIndex(where: { $0.blocks == blocks }) {
        row[index].members.insert(slot)
      } else if !blocks.isEmpty {
        var claim = Claim(blocks: blocks)
        claim.blocks.trim()
        claim.members.insert(slot)
        row.append(claim)
      }
      row.trim()
      growth += Self.bytes(of: row)
      stored = row.isEmpty ? nil : row
    }
    bytes += growth
  }

  /// Returns all versions, starting with the highest memory cost per claimed block.
  func versionsByCost() -> [FileVersion] {
    var costs: [(version: FileVersion, cost: Double)] = []
    for (version, row) in rows.shards().joined() {
      var claimed = 0
      for claim in row {
        claimed += min(claim.blocks.count, Self.countedBlocks) * claim.members.slots.count
      }
      costs.append((version, Double(Self.bytes(of: row)) / Double(claimed)))
    }
    costs.sort { $0.cost == $1.cost ? $0.version.precedes($1.version) : $0.cost > $1.cost }
    return costs.map(\.version)
  }

  private static func bytes(of row: [Claim]) -> Int {
    guard !row.isEmpty else { return 0 }
    let rowBytes = VersionTable<[Claim]>.entryBytes + row.heapBytes
    return row.reduce(rowBytes) { $0 + $1.blocks.runs.heapBytes + $1.members.heapBytes }
  }
}
