import Exports
import NFSv4
import NIOCore
import ONCRPC
import Synchronization
import VFS
import XDR

/// The document from which the next run of the MDS resumes one client ID and its locks.
///
///     uint32 format; verifier4 verifier; clientid4 clientid; record locks<>; then any changes
final class NFSv4StoredClient: Sendable {
  /// One owner's locks on one file.
  struct Record {
    var id: UInt64
    var file: NfsFh4
    var access: FileAccess
    var user: AuthsysParms
    var openOwner: [UInt8]
    var open: Stateid4
    var lock: Stateid4?
    var ranges: [LockedRange]
  }

  /// What has happened to one owner's locks.
  enum Change {
    case opened(Record)
    case range(LockedRange, isLocked: Bool, Stateid4)
    case released
  }

  struct Identity: Equatable {
    var verifier: Verifier4
    var clientid: Clientid4
  }

  /// The client IDs of one export.
  struct Runs {
    /// Beyond this number of restarts within one grace period, the opens of some run end early.
    private static let limit = 8

    /// The one that holds nothing but locks, and that all runs share.
    let locks: NFSv4StoredClient
    /// The one for the opens of this run, and those of earlier runs that have not been released.
    let current: NFSv4StoredClient
    let earlier: [NFSv4StoredClient]

    init(_ options: FilerOptions, in store: any StateStore) throws(StateStoreError) {
      let (name, suffix) = (options.clientName, options.documentSuffix)
      locks = try NFSv4StoredClient(name + " locks", "filer-locks-v4" + suffix, in: store)
      let all = try (0..<Self.limit).map { number throws(StateStoreError) in
        try NFSv4StoredClient(
          number == 0 ? name : "\(name) \(number)", "filer-run-\(number)-" + suffix, in: store)
      }
      let current =
        all.first { $0.previous == nil } ?? all.last { $0.previous?.locks.isEmpty == true }
        ?? all[0]
      self.current = current
      earlier = all.filter { $0.previous != nil && $0 !== current }
    }
  }

  private struct Key: Hashable {
    let id: UInt64
    let openOwner: [UInt8]
  }

  private static let format: UInt32 = 1

  /// The owner of the client ID.
  let name: String
  let journal: LockJournal
  /// What an earlier run has stored; nil if there is no valid document.
  let previous: (identity: Identity, locks: [Record])?
  let isCorrupt: Bool
  private let written = Mutex<Identity?>(nil)

  private init(_ name: String, _ document: String, in store: any StateStore) throws(StateStoreError)
  {
    self.name = name
    journal = LockJournal(document, in: store)
    let bytes = try journal.read()
    previous = bytes.flatMap { try? Self.decode($0) }
    isCorrupt = bytes != nil && previous == nil
  }

  /// Stores a change of a lock, or with nil writes the document anew.
  /// - Parameter all: returns the records of all locks, including the change.
  func write(
    _ change: (Change, of: NFSv4Lock)?, durably: Bool, as identity: Identity, all: () -> [Record]
  ) throws(StateStoreError) {
    try written.withLock { written throws(StateStoreError) in
      let record = exchange(&written, with: identity) == identity ? change.map(Self.encode) : nil
      try journal.write(record, durably: durably) {
        var encoder = XDREncoder()
        encoder.uint32(Self.format)
        encoder.uint64(identity.verifier)
        encoder.uint64(identity.clientid)
        encoder.array(all()) { $0.encode(to: &$1) }
        return Array(encoder.finishContiguous().readableBytesView)
      }
    }
  }

  /// After a failure, the next run releases the client ID again.
  func remove() { try? journal.write(nil) { [] } }

  private static func encode(_ change: Change, of lock: NFSv4Lock) -> [UInt8] {
    var encoder = XDREncoder()
    encoder.uint64(lock.id)
    encoder.opaque(lock.open.owner)
    switch change {
    case .opened(let record):
      encoder.uint32(0)
      record.encode(to: &encoder)
    case .range(let range, let isLocked, let stateid):
      encoder.uint32(isLocked ? 1 : 2)
      range.encode(to: &encoder)
      stateid.encode(to: &encoder)
    case .released: encoder.uint32(3)
    }
    return Array(encoder.finishContiguous().readableBytesView)
  }

  private static func decode(_ bytes: [UInt8]) throws(XDRError) -> (Identity, [Record]) {
    var decoder = XDRDecoder(ByteBuffer(bytes: bytes))
    guard try decoder.uint32() == format else { throw .badValue("format") }
    let identity = Identity(verifier: try decoder.uint64(), clientid: try decoder.uint64())
    var records: [Key: Record] = [:]
    for record in try decoder.array(limit: bytes.count, Record.init(from:)) {
      records[Key(id: record.id, openOwner: record.openOwner)] = record
    }
    func applyNext() throws(XDRError) {
      let key = Key(
        id: try decoder.uint64(), openOwner: try decoder.bytes(limit: NFS4.OPAQUE_LIMIT))
      switch try decoder.uint32() {
      case 0: records[key] = try Record(from: &decoder)
      case let kind where kind <= 2:
        let range = try LockedRange(from: &decoder)
        let stateid = try Stateid4(from: &decoder)
        records[key]?.lock = stateid
        records[key]?.ranges.apply(range, isUnlock: kind == 2)
      case 3: records[key] = nil
      default: throw .badValue("change")
      }
    }
    // A crash may have cut the last change short.
    while (try? applyNext()) != nil {}
    return (identity, Array(records.values))
  }
}

extension NFSv4StoredClient.Record {
  fileprivate init(from d: inout XDRDecoder) throws(XDRError) {
    try self.init(
      id: d.uint64(), file: NfsFh4(from: &d), access: FileAccess(rawValue: d.uint32()),
      user: AuthsysParms(from: &d), openOwner: d.bytes(limit: NFS4.OPAQUE_LIMIT),
      open: Stateid4(from: &d), lock: d.optional(Stateid4.init(from:)),
      ranges: d.array(limit: d.remainingBytes, LockedRange.init(from:)))
  }

  fileprivate func encode(to encoder: inout XDREncoder) {
    encoder.uint64(id)
    file.encode(to: &encoder)
    encoder.uint32(access.rawValue)
    user.encode(to: &encoder)
    encoder.opaque(openOwner)
    open.encode(to: &encoder)
    encoder.optional(lock) { $0.encode(to: &$1) }
    encoder.array(ranges) { $0.encode(to: &$1) }
  }
}

extension LockedRange {
  fileprivate init(from d: inout XDRDecoder) throws(XDRError) {
    try self.init(first: d.uint64(), last: d.uint64(), isExclusive: d.bool())
  }

  fileprivate func encode(to encoder: inout XDREncoder) {
    encoder.uint64(bytes.lowerBound)
    encoder.uint64(last)
    encoder.bool(isExclusive)
  }
}
