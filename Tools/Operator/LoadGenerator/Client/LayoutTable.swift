import NFSv4
import NIOCore

/// The layouts that a client holds, one per file (RFC 8881 §12.5).
///
///     unknown ─▶ asking ─granted─▶ held ─recalled, or its device failed─▶ returning ─▶ unknown
///                  │                └─dropped: a data server rejected it─▶ unknown
///                  └─refused─▶ unknown; NFS4ERR_LAYOUTUNAVAILABLE starts a backoff
///
/// Once the table has `limit` files, further files are read from the MDS.
struct LayoutTable: Sendable {
  /// A whole-file read layout.
  struct Layout: Sendable {
    /// An ID that is unique in this client, to tell a dropped layout from its replacement.
    var id: UInt64
    var stateid: Stateid4
    var deviceid: Deviceid4
    var stripeUnitBytes: UInt64
    var firstStripeIndex: UInt64
    var patternOffset: UInt64
    /// The data servers' filehandles. If it is empty, the file's own handle is used.
    var fhList: [NfsFh4]
    var returnOnClose: Bool
  }

  /// The route for a READ.
  enum Step: Sendable {
    case dataServer(Layout)
    case metadataServer
    /// The caller must send LAYOUTGET.
    case ask
    /// LAYOUTGET is in flight.
    case wait
  }

  /// A layout that the caller must return now.
  struct Return: Equatable, Sendable {
    var file: NfsFh4
    var stateid: Stateid4
  }

  private struct Entry {
    var layout: Layout?
    /// The number of READs in flight under this layout.
    var readsInFlight = 0
    var isAsking = false
    var isReturning = false
    var refusedUntil: NIODeadline?
  }

  /// How long a refusal is remembered (PNFS_LAYOUTGET_RETRY_TIMEOUT in Linux).
  static let refusalMemory = TimeAmount.seconds(120)

  private let limit: Int
  private var entries: [NfsFh4: Entry] = [:]
  private var nextID: UInt64 = 1
  /// The numbers of layouts granted and recalled.
  private(set) var grantedCount = 0
  private(set) var recalledCount = 0

  /// - Parameter limit: the maximum number of files in the table.
  init(limit: Int = 65_536) { self.limit = limit }

  /// The number of files in the table.
  var count: Int { entries.count }

  /// The number of layouts held.
  var heldCount: Int { entries.values.count { $0.layout != nil } }

  /// Returns the route for the next READ of a file.
  /// - Parameter file: a handle with its own storage, not a slice of a reply.
  mutating func step(for file: NfsFh4, now: NIODeadline) -> Step {
    guard var entry = entries[file] else {
      guard entries.count < limit else { return .metadataServer }
      entries[file] = Entry(isAsking: true)
      return .ask
    }
    if entry.isReturning { return .metadataServer }
    if let layout = entry.layout { return .dataServer(layout) }
    if entry.isAsking { return .wait }
    if let until = entry.refusedUntil, now < until { return .metadataServer }
    entry.isAsking = true
    entry.refusedUntil = nil
    entries[file] = entry
    return .ask
  }

  /// Returns a file's layout, unless it is being returned.
  func layout(of file: NfsFh4) -> Layout? {
    guard let entry = entries[file], !entry.isReturning else { return nil }
    return entry.layout
  }

  /// Records a successful LAYOUTGET, whether it was sent alone or with OPEN.
  /// - Returns: whether the layout is usable.
  @discardableResult
  mutating func granted(_ file: NfsFh4, _ resok: LAYOUTGET4resok, now: NIODeadline) -> Bool {
    guard entries[file] != nil || entries.count < limit else { return false }
    var entry = entries[file] ?? Entry()
    entry.isAsking = false
    guard let layout = Self.layout(resok, id: nextID) else {
      entry.refusedUntil = now + Self.refusalMemory
      entries[file] = entry
      return false
    }
    nextID += 1
    grantedCount += 1
    // READs in flight under the previous layout do not count against this one.
    entry.readsInFlight = 0
    entry.isReturning = false
    entry.refusedUntil = nil
    entry.layout = layout
    entries[file] = entry
    return true
  }

  /// Records a failed LAYOUTGET. NFS4ERR_LAYOUTUNAVAILABLE starts a backoff; after any other
  /// status, the next READ retries.
  mutating func refused(_ file: NfsFh4, _ status: Nfsstat4, now: NIODeadline) {
    guard var entry = entries[file] else { return }
    entry.isAsking = false
    if status == .NFS4ERR_LAYOUTUNAVAILABLE { entry.refusedUntil = now + Self.refusalMemory }
    entries[file] = entry
  }

  /// Records the start of a READ under a layout.
  mutating func begin(_ file: NfsFh4, id: UInt64) {
    guard entries[file]?.layout?.id == id else { return }
    entries[file]?.readsInFlight += 1
  }

  /// Records the end of a READ under a layout.
  /// - Returns: the layout to return, if it is due for return and this was its last READ.
  mutating func finish(_ file: NfsFh4, id: UInt64) -> Return? {
    guard let entry = entries[file], entry.layout?.id == id, entry.readsInFlight > 0 else {
      return nil
    }
    entries[file]?.readsInFlight -= 1
    return returnIfIdle(file)
  }

  /// Forgets a layout without returning it.
  mutating func drop(_ file: NfsFh4, id: UInt64) {
    guard var entry = entries[file], entry.layout?.id == id else { return }
    entry.layout = nil
    entry.readsInFlight = 0
    entry.isReturning = false
    entries[file] = entry
  }

  /// Handles the failure of a layout's device. The layout is returned once its READs have ended,
  /// and no new one is requested during a backoff.
  /// - Returns: the layout, if it can be returned immediately.
  mutating func fail(_ file: NfsFh4, id: UInt64, now: NIODeadline) -> Return? {
    guard entries[file]?.layout?.id == id else { return nil }
    entries[file]?.isReturning = true
    entries[file]?.refusedUntil = now + Self.refusalMemory
    return returnIfIdle(file)
  }

  private mutating func returnIfIdle(_ file: NfsFh4) -> Return? {
    guard var entry = entries[file], entry.isReturning, entry.readsInFlight == 0,
      let layout = entry.layout
    else { return nil }
    entry.layout = nil
    entry.isReturning = false
    entries[file] = entry
    return Return(file: file, stateid: layout.stateid)
  }

  /// Records that a file is closed. Returns its layout if the server requested return-on-close.
  mutating func closed(_ file: NfsFh4) -> Return? {
    guard var entry = entries[file] else { return nil }
    if let layout = entry.layout, layout.returnOnClose, entry.readsInFlight == 0 {
      entry.layout = nil
      entries[file] = entry.refusedUntil == nil ? nil : entry
      return Return(file: file, stateid: layout.stateid)
    }
    if entry.layout == nil, !entry.isAsking, entry.refusedUntil == nil { entries[file] = nil }
    return nil
  }

  /// Handles CB_LAYOUTRECALL like `initiate_file_draining` and `initiate_bulk_draining` in Linux.
  mutating func recall(_ arguments: CB_LAYOUTRECALL4args) -> Nfsstat4 {
    guard arguments.type == .NFSV4_1_FILES else { return .NFS4ERR_NOMATCHING_LAYOUT }
    recalledCount += 1
    switch arguments.recall {
    case .file(let wanted): return recall(wanted)
    case .fsid, .all:
      var isBusy = false
      for (file, entry) in entries where entry.layout != nil {
        if entry.readsInFlight > 0 {
          entries[file]?.isReturning = true
          isBusy = true
        } else {
          entries[file]?.layout = nil
          entries[file]?.isReturning = false
        }
      }
      return isBusy ? .NFS4ERR_DELAY : .NFS4ERR_NOMATCHING_LAYOUT
    }
  }

  private mutating func recall(_ wanted: LayoutrecallFile4) -> Nfsstat4 {
    guard var entry = entries[wanted.fh], var layout = entry.layout else {
      return .NFS4ERR_NOMATCHING_LAYOUT
    }
    guard layout.stateid.other == wanted.stateid.other else { return .NFS4ERR_BAD_STATEID }
    if !entry.isReturning {
      let next = Self.seqid(after: layout.stateid.seqid)
      if wanted.stateid.seqid != next {
        // Sequence IDs wrap around, so one that is less than half the range behind is older.
        return wanted.stateid.seqid &- next > .max / 2 ? .NFS4ERR_OLD_STATEID : .NFS4ERR_DELAY
      }
    }
    guard entry.readsInFlight > 0 else {
      entry.layout = nil
      entry.isReturning = false
      entries[wanted.fh] = entry.isAsking || entry.refusedUntil != nil ? entry : nil
      return .NFS4ERR_NOMATCHING_LAYOUT
    }
    layout.stateid.seqid = wanted.stateid.seqid
    entry.layout = layout
    entry.isReturning = true
    entries[wanted.fh] = entry
    return .NFS4_OK
  }

  /// Returns the next sequence ID of a layout stateid, skipping zero (RFC 8881 §12.5.3).
  private static func seqid(after seqid: UInt32) -> UInt32 { seqid == .max ? 1 : seqid + 1 }

  /// Accepts only what a stock client does: one whole-file segment of a sparse file layout.
  private static func layout(_ resok: LAYOUTGET4resok, id: UInt64) -> Layout? {
    guard let segment = resok.layout.first, segment.content.type == .NFSV4_1_FILES,
      segment.offset == 0, segment.length == NFS4.UINT64_MAX,
      let body = try? NfsvFileLayout4(xdr: segment.content.body),
      body.util.stripeUnitBytes > 0, !body.util.contains(.DENSE), body.patternOffset == 0
    else { return nil }
    return Layout(
      id: id, stateid: resok.stateid, deviceid: body.deviceid,
      stripeUnitBytes: UInt64(body.util.stripeUnitBytes),
      firstStripeIndex: UInt64(body.firstStripeIndex), patternOffset: body.patternOffset,
      fhList: body.fhList.map { $0.detached() }, returnOnClose: resok.returnOnClose)
  }
}
