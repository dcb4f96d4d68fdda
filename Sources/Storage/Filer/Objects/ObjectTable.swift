import Crypto
import Exports
import FilerClients
import NFSv4
import NIOCore
import Support
import Synchronization
import Telemetry
import XDR

/// Turns a filer's handles into those of the MDS, and both into objects.
///
/// A filehandle contains the filer's, so it survives a restart and a failover. There is only one
/// object for it at any time.
final class ObjectTable: Sendable {
  private struct State: Sendable {
    var objects: [NfsFh4: Weak<FilerObject>] = [:]
    /// Keeps objects alive. Each takes about a kilobyte, and a miss costs a GETATTR.
    var recent = BoundedCache<NfsFh4, FilerObject>(capacity: 131_072)
  }

  /// The number of unused objects that are kept for one inode. A filer can give the same number to
  /// each new file, and every change visits all of them.
  private static let inodeLimit = 32

  private let exportID: UInt32
  private let hmac: HMAC<SHA256>
  /// Makes the handles of another directory stale, which was once served at the same pseudo path.
  let generation: UInt32
  private let longHandles: LongHandles
  private let state = Mutex(State())

  init(exportID: UInt32, key: SymmetricKey, generation: UInt32, longHandles: LongHandles) {
    self.exportID = exportID
    self.generation = generation
    self.longHandles = longHandles
    hmac = HMAC(key: key)
  }

  /// Returns the object that a client's filehandle names.
  /// - Throws: NFS4ERR_BADHANDLE, NFS4ERR_STALE, or an I/O error.
  func object(_ handle: NfsFh4, in export: FilerExport) throws(Nfsstat4) -> FilerObject {
    if let known = cached(handle) { return known }
    switch try Filehandle(handle, hmac: hmac, generation: generation).body {
    case .filer(let remote): return try object(remote: remote, in: export)
    case .filerDigest(let high, let low):
      guard let remote = longHandles[LongHandles.Digest(high: high, low: low)] else {
        throw .NFS4ERR_STALE
      }
      return try object(remote: remote, in: export)
    default: throw .NFS4ERR_STALE
    }
  }

  /// Returns the object with a handle of the filer.
  /// - Throws: NFS4ERR_STALE, or an I/O error.
  func object(remote: NfsFh4, in export: FilerExport) throws(Nfsstat4) -> FilerObject {
    if let known = cached(remote: remote) { return known }
    let ticket = Ticket()
    var found = try export.readers.attempt(on: nil) { user throws(Nfsstat4) in
      try export.client.attributes(of: [remote], as: user)[0]
        .mapError { $0 == .NFS4ERR_BADHANDLE ? .NFS4ERR_STALE : $0 }.get()
    }
    found.filehandle = remote
    return try object(found, ticket, in: export)
  }

  /// Returns the object that a reply describes, and records its attributes.
  /// - Throws: NFS4ERR_IO if the reply lacks the handle or the attributes, or the handle cannot be
  ///   stored.
  func object(_ found: FileAttributes, _ ticket: Ticket, in export: FilerExport) throws(Nfsstat4)
    -> FilerObject
  {
    guard let remote = found.filehandle, let status = FilerStatus(found) else { throw .NFS4ERR_IO }
    let handle = handle(of: remote)
    if case .filerDigest = Self.body(of: remote) { try longHandles.insert(remote) }
    // The second attempt follows the eviction of an object whose handle the filer has reused.
    for _ in 0..<2 {
      let object = cached(handle) ?? add(FilerObject(remote, handle: handle, status, in: export))
      if (try? object.absorb(found, ticket)) != nil { return object }
    }
    throw .NFS4ERR_STALE
  }

  private static func body(of remote: NfsFh4) -> Filehandle.Body {
    guard remote.bytes.readableBytes > Filehandle.filerLimitBytes else { return .filer(remote) }
    let digest = LongHandles.Digest(of: remote)
    return .filerDigest(high: digest.high, low: digest.low)
  }

  private func handle(of remote: NfsFh4) -> NfsFh4 {
    Filehandle(exportID: exportID, generation: generation, mountID: 0, body: Self.body(of: remote))
      .encoded(with: hmac)
  }

  func cached(remote: NfsFh4) -> FilerObject? { cached(handle(of: remote)) }

  func cached(_ handle: NfsFh4) -> FilerObject? {
    state.withLock { $0.recent.use(handle) ?? $0.objects[handle]?.value }
  }

  /// - Returns: the object that another thread has just added instead, if any.
  private func add(_ object: FilerObject) -> FilerObject {
    // The release of an object takes the lock, so it must happen outside.
    let (current, evicted) = state.withLock { state -> (FilerObject, FilerObject?) in
      if let known = state.objects[object.handle]?.value { return (known, nil) }
      state.objects[object.handle] = Weak(object)
      guard !object.export.isWithdrawn else { return (object, nil) }
      return (object, state.recent.insert(object, forKey: object.handle)?.value)
    }
    withExtendedLifetime((object, evicted)) {}
    for old in current.inode.objects.dropLast(Self.inodeLimit) { old.export.objects.release(old) }
    return current
  }

  /// Keeps an object only for as long as it is in use.
  func release(_ object: FilerObject) {
    withExtendedLifetime(state.withLock { $0.recent.removeValue(forKey: object.handle) }) {}
  }

  /// Drops an object that its handle no longer names.
  func evict(_ object: FilerObject) {
    let dropped = state.withLock { state -> FilerObject? in
      let current = state.objects[object.handle]?.value
      guard current === object else { return current }
      state.objects[object.handle] = nil
      return state.recent.removeValue(forKey: object.handle)
    }
    withExtendedLifetime(dropped) {}
  }

  /// Drops the entry of an object that was released.
  func forget(_ handle: NfsFh4) {
    let successor = state.withLock { state in
      let successor = state.objects[handle]?.value
      if successor == nil { state.objects[handle] = nil }
      return successor
    }
    withExtendedLifetime(successor) {}
  }

  /// Releases the objects that are not open. They refer to their export, and would keep it alive.
  func removeAll() {
    let dropped = state.withLock { exchange(&$0.recent, with: BoundedCache(capacity: 131_072)) }
    withExtendedLifetime(dropped) {}
  }

  var all: [FilerObject] { state.withLock { $0.objects }.values.compactMap(\.value) }
  var count: Int { state.withLock { $0.objects.count } }
  var longHandleCount: Int { longHandles.count }
}

/// The handles of a filer that are too long to embed, in a document that failover shares.
///
/// The least recently used ones are dropped when it is full. A client then gets NFS4ERR_STALE, and
/// looks the name up again.
final class LongHandles: Sendable {
  struct Digest: Hashable, Sendable {
    var high: UInt64
    var low: UInt64
  }

  private struct State: Sendable {
    var handles: BoundedCache<Digest, NfsFh4>
    /// The number of handles in the document, including dropped ones; nil if it must be rewritten.
    var storedCount: Int?
  }

  private let store: any StateStore
  private let document: String
  private let problems: ProblemTracker
  /// It is locked while the document is written.
  private let state: Mutex<State>

  /// - Throws: if the store cannot be read.
  init(store: any StateStore, document: String, problems: ProblemTracker) throws(StorageError) {
    var handles = BoundedCache<Digest, NfsFh4>(capacity: store.isShared ? 65_536 : 1 << 20)
    do throws(StateStoreError) {
      var decoder = XDRDecoder(ByteBuffer(bytes: try store.read(document) ?? []))
      while let handle = try? NfsFh4(from: &decoder) { handles[Digest(of: handle)] = handle }
    } catch {
      throw StorageError(error.description, .outage)
    }
    self.store = store
    self.document = document
    self.problems = problems
    state = Mutex(State(handles: handles))
  }

  var count: Int { state.withLock { $0.handles.count } }

  subscript(digest: Digest) -> NfsFh4? { state.withLock { $0.handles.use(digest) } }

  /// - Throws: NFS4ERR_DELAY if the handle cannot be stored, which is reported.
  func insert(_ handle: NfsFh4) throws(Nfsstat4) {
    let digest = Digest(of: handle)
    let failure = state.withLock { state -> StateStoreError? in
      guard state.handles.use(digest) == nil else { return nil }
      state.handles[digest] = handle
      do throws(StateStoreError) {
        if let count = state.storedCount, count < 2 * state.handles.capacity {
          try store.append(Self.encoded([handle]), to: document)
          state.storedCount = count + 1
        } else {
          try store.replace(document, with: Self.encoded(state.handles.map(\.value)))
          state.storedCount = state.handles.count
        }
        return nil
      } catch {
        state.handles.removeValue(forKey: digest)
        state.storedCount = nil
        return error
      }
    }
    guard let failure else { return }
    problems.report(Problem(.filerStateNotSaved, subject: document, detail: "\(failure)"))
    throw .NFS4ERR_DELAY
  }

  private static func encoded(_ handles: [NfsFh4]) -> [UInt8] {
    var encoder = XDREncoder()
    for handle in handles { handle.encode(to: &encoder) }
    return Array(encoder.finishContiguous().readableBytesView)
  }
}

extension LongHandles.Digest {
  init(of handle: NfsFh4) { (high, low) = xxh3Hash128(handle.bytes) }
}

extension Problem.Kind {
  static let filerStateNotSaved = Problem.Kind(
    .stateNotSaved, summary: "the MDS cannot record what it needs of a filer after a restart")
}
