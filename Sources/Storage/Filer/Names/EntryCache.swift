import Exports
import NFSv4
import Support
import Synchronization

/// The names in directories, each for one `FilerObject.Snapshot.epoch` of its directory.
final class EntryCache: Sendable {
  /// An entry of a listing.
  struct Entry: Sendable {
    var name: [UInt8]
    /// The filer's own.
    var cookie: UInt64
    /// Nil if the filer has withheld the attributes.
    var object: FilerObject?
    var fileid: UInt64?
    var refusal: Nfsstat4?
  }

  /// One reply to READDIR.
  struct Page: Sendable {
    var start: UInt64
    var entries: [Entry]
    var verifier: UInt64
    var isEnd: Bool
    var sentAt: Instant
    /// The directory's `Snapshot.transient`, which every change of its entries ends.
    var state: Changeid4
  }

  private struct Name: Sendable {
    /// The filer's handle of the last object that has had the name.
    var handle: NfsFh4?
    var exists: Bool
  }

  private struct Names: Sendable {
    /// Each has the directory's epoch as its stamp. Those of earlier epochs remain, in order to
    /// tell when a file has been replaced.
    var handles: [[UInt8]: Answer<UInt64, Instant, Name>] = [:]
    /// Whether no other name exists, because the MDS has created the directory.
    var isComplete = false
  }

  private struct State: Sendable {
    /// Both are keyed by the filer's handle of the directory.
    var directories = AnswerCache<NfsFh4, UInt64, Instant, Names>(capacity: 65_536)
    var pages = BoundedCache<NfsFh4, [Page]>(capacity: 256)
    var nameCount = 0
  }

  /// Each name takes about 200 bytes, and a miss costs a LOOKUP.
  private static let nameLimit = 262_144
  /// The number of pages that are kept of one directory. They cover the largest that peers serve.
  private static let pageLimit = 32
  /// The number of entries in all pages. Each keeps an object of about a kilobyte alive.
  private static let listedLimit = 131_072

  private let state = Mutex(State())

  var count: Int { state.withLock { $0.nameCount } }

  /// Returns the filer's handle of an entry, `.some(nil)` if there is none, or nil if unknown.
  /// - Parameter since: the time of the oldest reply from which an existing name is known.
  func handle(
    of name: [UInt8], in directory: FilerObject, epoch: UInt64, since: Instant = .distantPast
  ) -> NfsFh4?? {
    state.withLock { state in
      guard let names = state.directories.use(directory.remote),
        names.isValid(for: epoch, since: .distantPast)
      else { return nil }
      if let known = names.value.handles[name] {
        let exists = known.value.exists
        guard known.isValid(for: epoch, since: exists ? since : .distantPast) else { return nil }
        return .some(exists ? known.value.handle : nil)
      }
      // Filers keep their snapshots under names such as ".snapshot" and "~snapshot".
      let mayBeHidden = name.first == UInt8(ascii: ".") || name.first == UInt8(ascii: "~")
      return names.value.isComplete && !mayBeHidden ? .some(nil) : nil
    }
  }

  /// Returns the object that last had a name, whether or not it still does.
  func lastFound(_ name: [UInt8], in directory: FilerObject) -> FilerObject? {
    let handle = state.withLock {
      $0.directories[directory.remote]?.value.handles[name]?.value.handle
    }
    return handle.flatMap { directory.export.objects.cached(remote: $0) }
  }

  /// Records what a reply says about names.
  /// - Parameter ticket: nothing is recorded if the MDS has changed the directory since.
  /// - Returns: the objects that have taken the place of others.
  @discardableResult
  func record(
    _ entries: [(name: [UInt8], handle: NfsFh4?)], in directory: FilerObject, epoch: UInt64,
    ticket: Ticket?, isComplete: Bool = false
  ) -> [NfsFh4] {
    var successors: [NfsFh4] = []
    let checkedAt = ticket?.sentAt ?? MonotonicClock.now()
    state.withLock { state in
      if let ticket, !directory.inode.state.withLock({ $0.includesOwnChanges(ticket) }) { return }
      let formerEpoch: UInt64? = state.directories[directory.remote]?.stamp
      guard formerEpoch ?? 0 <= epoch else { return }
      var names = state.directories.removeValue(forKey: directory.remote)?.value ?? Names()
      state.nameCount -= names.handles.count
      if names.handles.count > Self.nameLimit / 2 { names = Names() }
      if formerEpoch != epoch { names.isComplete = false }
      for (name, handle) in entries {
        let former = names.handles[name]?.value.handle
        if let handle, let former, former != handle { successors.append(handle) }
        names.handles[name] = Answer(
          Name(handle: handle ?? former, exists: handle != nil), stamp: epoch, askedAt: checkedAt)
      }
      names.isComplete = names.isComplete || isComplete
      state.nameCount += names.handles.count
      let answer = Answer(names, stamp: epoch, askedAt: checkedAt)
      let evicted = state.directories.insert(answer, forKey: directory.remote)?.value
      state.nameCount -= evicted?.value.handles.count ?? 0
      while state.nameCount > Self.nameLimit, let oldest = state.directories.removeOldest()?.value {
        state.nameCount -= oldest.value.handles.count
      }
    }
    return successors
  }

  /// Makes the next use of some names ask the filer.
  /// - Parameter isOwnChange: whether to forget their objects too, because the MDS changes them.
  func doubt(_ doubted: [[UInt8]], in directory: FilerObject, isOwnChange: Bool) {
    state.withLock { state in
      state.directories.update(directory.remote) { names in
        for name in doubted {
          guard names.value.handles[name] != nil else { continue }
          names.value.handles[name]?.stamp = 0
          if isOwnChange { names.value.handles[name]?.value.handle = nil }
        }
      }
    }
  }

  /// Forgets the names of a directory.
  func forget(_ directory: FilerObject) {
    state.withLock {
      $0.nameCount -= $0.directories.removeValue(forKey: directory.remote)?.value.handles.count ?? 0
    }
  }

  /// Returns the objects in a directory's recent listings.
  func listed(in directory: FilerObject) -> [FilerObject] {
    (state.withLock { $0.pages[directory.remote] } ?? []).flatMap(\.entries).compactMap(\.object)
  }

  /// Returns the newest page that continues after a cookie, or that ends with it.
  func page(of directory: FilerObject, at cookie: UInt64) -> (next: Page?, verifier: UInt64) {
    var verifier: UInt64?
    for var page in (state.withLock { $0.pages.use(directory.remote) } ?? []).reversed() {
      if page.start == cookie { return (page, cookie == 0 ? 0 : page.verifier) }
      guard let index = page.entries.firstIndex(where: { $0.cookie == cookie }) else { continue }
      page.entries.removeFirst(index + 1)
      if page.isEnd || !page.entries.isEmpty { return (page, page.verifier) }
      verifier = verifier ?? page.verifier
    }
    return (nil, verifier ?? 0)
  }

  func record(_ page: Page, of directory: FilerObject) {
    // The release of an object takes locks, so it must happen outside this one.
    let dropped = state.withLock { state in
      let known = state.pages[directory.remote] ?? []
      let kept = known.filter { $0.start != page.start }.suffix(Self.pageLimit - 1)
      var dropped = [known, state.pages.insert(kept + [page], forKey: directory.remote)?.value]
      var count = state.pages.map(\.value).joined().reduce(0) { $0 + $1.entries.count }
      while count > Self.listedLimit, state.pages.count > 1, let oldest = state.pages.removeOldest()
      {
        count -= oldest.value.reduce(0) { $0 + $1.entries.count }
        dropped.append(oldest.value)
      }
      return dropped
    }
    withExtendedLifetime(dropped) {}
  }

  func expire(now: Instant) {
    let dropped = state.withLock { state in
      defer { state.pages.expire(now: now) }
      return state.pages.map(\.value)
    }
    withExtendedLifetime(dropped) {}
  }

  func removeAll() { withExtendedLifetime(state.withLock { exchange(&$0, with: State()) }) {} }
}
