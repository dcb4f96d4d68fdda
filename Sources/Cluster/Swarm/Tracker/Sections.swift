import Support

/// A group of members whose readers form one chain: a rack, or part of a large rack.
struct Section: Hashable, Sendable {
  /// The hashes of the zone and rack labels; 0 for a missing label.
  var zone: UInt64
  var rack: UInt64
  var part: UInt64 = 0

  init(_ locality: Locality) {
    zone = locality.zone.map { Rendezvous.hash($0.utf8) } ?? 0
    rack = locality.rack.map { Rendezvous.hash($0.utf8) } ?? 0
  }

  /// Returns whether two sections are known to be in different racks.
  func isInOtherRack(than other: Section) -> Bool {
    rack != 0 && other.rack != 0
      && (rack != other.rack || zone != 0 && other.zone != 0 && zone != other.zone)
  }
}

/// Divides a zone into sections, and determines the streams that each can supply to others.
///
/// The last member of a chain has a free link, so it feeds the next section. But a block needs a
/// thousand transfer times to pass through a thousand members. In a large zone, sixteen readers
/// therefore supply one extra stream together, each sending every sixteenth chunk:
///
///     MDS ─▶ 1 ─▶ 2 … 16 ─▶ 17 … 32 ─▶ 33 … 40 ─▶ a third section (only from the seeder's)
///            └────┬────┘    └───┬───┘
///           another section   a second one         (each of which does the same)
///
/// This costs a sixteenth of the throughput and puts the last of a thousand members about 130 hops
/// from the MDS.
struct Sections: Sendable {
  /// The approximate maximum size of a section, and the smallest zone that forms a tree.
  static let sizeLimit = 64
  /// In a large zone whose racks average fewer members, sections ignore the racks.
  private static let leastInRack = 4
  /// The assumed number of blocks in a boot storm, used to trade hops against throughput.
  private static let usualBlocks = 2048

  /// A stream that a section's chain supplies to another section.
  struct Feed: Hashable, Sendable {
    var section: Section
    /// The number of readers that upload in rotation: the last ones among the chain's first `end`.
    var length: Int
    var end = Int.max
    /// The approximate number of hops from the seeder.
    var hops = 0
  }

  private var sections: [MemberID: Section] = [:]
  private var sizes: [Section: Int] = [:]

  /// - Parameter racks: the rack of each serving member of the zone.
  init(_ racks: [MemberID: Section] = [:]) {
    sections = racks
    if racks.count >= Self.sizeLimit, racks.count < Self.leastInRack * Set(racks.values).count {
      for member in racks.keys { sections[member]?.rack = 0 }
    }
    let counts = Dictionary(sections.values.map { ($0, 1) }, uniquingKeysWith: +)
    for (member, var section) in sections {
      // The number of parts is a power of two, so that it rarely changes.
      let cuts = UInt64((counts[section, default: 1] - 1) / Self.sizeLimit)
      section.part = mix64(member.rawValue) & (.max >> cuts.leadingZeroBitCount)
      sections[member] = section
      sizes[section, default: 0] += 1
    }
  }

  /// The section of a member; nil if it does not serve or is in another zone.
  subscript(member: MemberID) -> Section? { sections[member] }

  /// Returns the streams that a section can supply if its chain begins `hops` from the seeder.
  /// - Parameter turnLength: the number of readers that supply one stream in rotation, if any.
  func feeds(of section: Section, hops: Int, turnLength: Int?) -> [Feed] {
    let size = sizes[section] ?? 1
    let last = Feed(section: section, length: 1, end: size, hops: hops + size)
    guard let turnLength, sections.count >= Self.sizeLimit else { return [last] }
    var ends =
      size > turnLength ? Array(stride(from: turnLength, through: size, by: turnLength)) : []
    // Small sections use a shorter rotation if chaining them all would cost more.
    if ends.isEmpty, turnLength < Self.sizeLimit, size * sections.count >= Self.usualBlocks {
      ends = [size]
    }
    // Sections that arrive close together can swap streams from one chunk group to the next. A link
    // then carries two streams for a while, which barely slows a rotation, but halves the rate of a
    // single uploader. The section that falls behind causes the next swap, so the delays add up.
    let usesLast = ends.count < 2 || hops == 0 && ends.last != size
    return ends.map {
      Feed(section: section, length: min(size, turnLength), end: $0, hops: hops + $0)
    } + (usesLast ? [last] : [])
  }
}
