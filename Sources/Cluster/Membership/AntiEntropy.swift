import GossipCipher
import Support

/// Anti-entropy: two members compare digests of their member lists and exchange the differences.
///
///     A ─ syncOffer(root) ──────▶ B      if equal, B replies syncSame and the exchange ends
///     A ◀── syncBuckets(hashes) ─ B
///     A ─ syncEntries(range, …) ▶ B      A's entries in the buckets that differ
///     A ◀───────── members(…) ─── B      B's entries that are missing or older at A
struct AntiEntropy: Sendable {
  /// When the next comparison is due.
  private(set) var syncAt: Instant
  /// When a member last joined.
  private var joinedAt: Instant?
  /// The member whose bucket hashes are expected.
  private var syncPartner: MemberID?

  init(settings: SwimSettings, now: Instant, random: inout some RandomNumberGenerator) {
    syncAt = now + settings.syncInterval.randomPart(using: &random)
  }

  /// Starts a comparison with a random member if one is due.
  mutating func tick(context: inout SwimContext, random: inout some RandomNumberGenerator) {
    guard syncAt <= context.now, context.table.liveCount > 0 else { return }
    syncAt =
      context.now + context.settings.syncInterval * Double.random(in: 0.75..<1.25, using: &random)
    // A member joined recently, possibly during the last comparison, so compare again soon.
    if let joinedAt, context.now - joinedAt < context.settings.syncInterval / 10 {
      syncAfterChange(context: &context, random: &random)
    }
    guard let partner = context.table.randomLive(1, using: &random).first else { return }
    syncPartner = partner.id
    context.send(
      .syncOffer(root: digestRoot(of: context)), to: partner.record.gossip, piggyback: false)
  }

  /// Records that a member joined.
  mutating func handleJoin(context: inout SwimContext, random: inout some RandomNumberGenerator) {
    joinedAt = context.now
    syncAfterChange(context: &context, random: &random)
  }

  /// Schedules an earlier sync after a member joined, because some members may have missed a join.
  private mutating func syncAfterChange(
    context: inout SwimContext, random: inout some RandomNumberGenerator
  ) {
    let soon = context.settings.syncInterval * Double.random(in: 0.1..<0.3, using: &random)
    syncAt = min(syncAt, context.now + soon)
  }

  /// Schedules a sync shortly, because the list was out of date and more may be missing.
  mutating func syncSoon(context: inout SwimContext, random: inout some RandomNumberGenerator) {
    let soon = context.settings.gossipInterval * Double.random(in: 2..<4, using: &random)
    syncAt = min(syncAt, context.now + soon)
  }

  // MARK: Digests

  func digestRoot(of context: SwimContext) -> UInt64 { digestBuckets(of: context, bits: 0)[0] }

  /// Returns the bucket hashes of the live members, including this one.
  private func digestBuckets(of context: SwimContext, bits: UInt8) -> [UInt64] {
    var hashes = context.table.buckets.hashes(bits: bits)
    if !context.local.isLeaving {
      hashes[MemberDigest.bucket(of: MemberDigest.key(of: context.local.id), bits: bits)] ^=
        MemberDigest.hash(of: context.local.record, incarnation: context.local.incarnation)
    }
    return hashes
  }

  /// Returns the list entries of the live members in a key range, including this member. The result
  /// is either complete or more than fits in `pages` datagrams.
  /// - Parameter known: the members to omit. This member is omitted only if the given incarnation
  ///   is current.
  private func entries(
    of context: SwimContext, in range: ClosedRange<UInt64>, pages: Int,
    except known: [MemberID: UInt64] = [:]
  ) -> [(key: UInt64, entry: [UInt8])] {
    var budget = pages * context.settings.datagramBytes
    var entries: [(key: UInt64, entry: [UInt8])] = []
    let limit = budget / MemberRecord.minimumBytes + 1 + known.count
    for (key, slot) in context.table.buckets.first(limit, in: range) where budget >= 0 {
      guard let row = context.table[slot], known[row.id] == nil else { continue }
      let entry = context.entry(for: row)
      entries.append((key, entry))
      budget -= entry.count
    }
    let key = MemberDigest.key(of: context.local.id)
    if !context.local.isLeaving, range.contains(key),
      (known[context.local.id] ?? 0) < context.local.incarnation
    {
      let index = entries.firstIndex { $0.key > key } ?? entries.count
      entries.insert((key, context.local.aliveRumor), at: index)
    }
    return entries
  }

  // MARK: The exchange

  /// Handles the partner's digest by replying with the bucket hashes if it differs.
  func handleOffer(root: UInt64, to source: GossipEndpoint, context: inout SwimContext) {
    guard root != digestRoot(of: context) else {
      return context.send(.syncSame, to: source, piggyback: false)
    }
    context.statistics.syncsThatDiffered += 1
    let bits = MemberDigest.bucketBits(memberCount: context.clusterSize)
    context.send(
      .syncBuckets(bits: bits, digestBuckets(of: context, bits: bits)), to: source, piggyback: false
    )
  }

  /// Handles the partner's bucket hashes by sending the entries of the buckets that differ.
  mutating func handleBuckets(
    _ theirs: [UInt64], bits: UInt8, from partner: MemberID, at source: GossipEndpoint,
    context: inout SwimContext, random: inout some RandomNumberGenerator
  ) {
    guard syncPartner == partner else { return }
    syncPartner = nil
    let ranges = MemberDigest.differingRanges(
      digestBuckets(of: context, bits: bits), theirs, bits: bits)
    guard !ranges.isEmpty else { return }
    // Start at a random range, so that ranges beyond the page limit are covered by later syncs.
    let start = Int.random(in: 0..<ranges.count, using: &random)
    var pagesLeft = context.settings.syncPages
    for offset in 0..<ranges.count where pagesLeft > 0 {
      let range = ranges[(start + offset) % ranges.count]
      let entries = entries(of: context, in: range, pages: pagesLeft)
      sendRange(range, entries, to: source, pagesLeft: &pagesLeft, context: &context)
    }
  }

  /// Sends the entries of a range, split into subranges that fit in one datagram each.
  private func sendRange(
    _ range: ClosedRange<UInt64>, _ entries: [(key: UInt64, entry: [UInt8])],
    to source: GossipEndpoint, pagesLeft: inout Int, context: inout SwimContext
  ) {
    var first = range.lowerBound
    var page: [[UInt8]] = []
    var bytes = 0
    let capacity = context.capacity(after: .syncEntries(first: 0, last: 0))
    for (key, entry) in entries {
      if bytes + entry.count > capacity {
        guard pagesLeft > 0 else { return }
        pagesLeft -= 1
        // Two IDs never share a key, because the hash function is a bijection.
        context.send(
          .syncEntries(first: first, last: key - 1), to: source, first: page, piggyback: false)
        first = key
        page = []
        bytes = 0
      }
      page.append(entry)
      bytes += entry.count
    }
    guard pagesLeft > 0 else { return }
    pagesLeft -= 1
    context.send(
      .syncEntries(first: first, last: range.upperBound), to: source, first: page,
      piggyback: false)
  }

  /// Handles the partner's entries for a range by replying with those that it lacks or has older
  /// versions of.
  func handleEntries(
    in range: ClosedRange<UInt64>, received rumors: [Rumor], to source: GossipEndpoint,
    context: inout SwimContext
  ) {
    var known: [MemberID: UInt64] = [:]
    for rumor in rumors {
      if case .alive(let incarnation, let encoded) = rumor { known[encoded.id] = incarnation }
    }
    var entries: [[UInt8]] = []
    for rumor in rumors {
      guard case .alive(let incarnation, let encoded) = rumor else { continue }
      if let row = context.table.row(of: encoded.id) {
        let isBehind = incarnation < row.incarnation || encoded.boot != row.record.boot
        if isBehind || !row.state.isLive { entries.append(context.entry(for: row)) }
      } else if let last = context.table.tombstoneIncarnation(of: encoded.id), incarnation <= last {
        entries.append(EncodedRumor.dead(encoded.id, incarnation: last, from: context.local.id))
      }
    }
    entries += self.entries(
      of: context, in: range, pages: context.settings.syncPages, except: known
    ).map(\.entry)
    if !entries.isEmpty {
      context.sendPages(entries, to: source, limit: context.settings.syncPages)
    }
  }
}
