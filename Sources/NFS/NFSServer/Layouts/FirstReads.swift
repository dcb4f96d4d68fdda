import NFSv4
import Support

/// Tracks recently opened small files. The first client reads such a file from the MDS; peers fetch
/// and cache it only from the second open on.
///
/// Most small files are read once. A peer would have to request a grant and then the block, which
/// is slower than a READ at the MDS, and its cache would fill with data that is never read again.
/// CDNs call this policy cache-on-second-hit. It costs one extra copy for a file that is read
/// again, so it applies only while nearly all opens of small files are first opens. When many
/// clients open the same files, it turns itself off after the first few, and the rest leave the
/// origin only once.
///
/// Opens are recorded in two Bloom filters, and the older one is dropped when the newer one is
/// full. Together they remember at least the last three million file versions in 8 MB. The false
/// positive rate is 1%, and a false positive only costs a detour through a peer.
struct FirstReads: Sendable {
  /// Filter bits per file version. With three probes, the false positive rate is 1%.
  private static let bitsEach = 11
  private static let probes = 3

  /// The number of first opens that offset one repeated open.
  private static let repeatCost = 8
  private static let credits = -256...16

  /// The policy is on while this is 0 or more.
  private var credit = credits.upperBound
  private let limit: Int
  private var count = 0
  private var recent: [UInt64] = []
  private var previous: [UInt64] = []

  /// - Parameter limit: the number of file versions per filter.
  init(limit: Int = 3 << 20) { self.limit = max(1, limit) }

  /// Records an open of a file version.
  /// - Returns: whether this is likely to be the only time that it is read.
  mutating func isLikelyOnly(_ file: NfsFh4, change: Changeid4) -> Bool {
    guard isFirst(file, change: change) else {
      credit = max(Self.credits.lowerBound, credit - Self.repeatCost)
      return false
    }
    credit = min(Self.credits.upperBound, credit + 1)
    return credit >= 0
  }

  /// Records a file version.
  /// - Returns: whether it is new.
  mutating func isFirst(_ file: NfsFh4, change: Changeid4) -> Bool {
    if recent.isEmpty || count >= limit {
      previous = recent
      recent = Array(repeating: 0, count: limit * Self.bitsEach / 64 + 1)
      count = 0
    }
    let id = FileID(hashing: file.bytes)
    let key = id.high ^ change &* 0x9e37_79b9_7f4a_7c15
    var isInRecent = true
    var isInPrevious = !previous.isEmpty
    for probe in 0..<UInt64(Self.probes) {
      let index = Int((key &+ probe &* (id.low | 1)) % UInt64(64 * recent.count))
      let bit: UInt64 = 1 << (index % 64)
      isInRecent = isInRecent && recent[index / 64] & bit != 0
      isInPrevious = isInPrevious && previous[index / 64] & bit != 0
      recent[index / 64] |= bit
    }
    if !isInRecent { count += 1 }
    return !isInRecent && !isInPrevious
  }
}

extension ThresholdItem4 {
  /// A hint to read files smaller than `bytes` from the MDS and to send all writes there. Without
  /// the write hint, Linux sends a LAYOUTGET before each file's first WRITE, although layouts are
  /// never granted for writing.
  static func reading(below bytes: UInt64, type: Layouttype4) -> ThresholdItem4 {
    ThresholdItem4(
      layoutType: type.rawValue,
      hintset: Bitmap4(attributes: [TH4.READ_SIZE, TH4.WRITE_SIZE]),
      hintlist: [bytes, UInt64(Int64.max)].flatMap { size in
        (0..<8).map { UInt8(truncatingIfNeeded: size >> (56 - 8 * $0)) }
      })
  }
}

extension FirstReads {
  var tableSizes: [TableSize] {
    [TableSize("first_read_filters", [recent, previous].count { !$0.isEmpty })]
  }
}
