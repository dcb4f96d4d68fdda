import Exports
import FilerClients
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS

/// Looks up names, and reads directories and symbolic links.
package struct FilerNames {
  let export: FilerExport

  /// LOOKUP. See `NamespaceReading.lookup`.
  /// - Throws: the errors of LOOKUP.
  package func lookup(_ name: [UInt8], in directory: FilerObject, for caller: Caller)
    throws(Nfsstat4) -> FilerObject
  {
    try lookup(name, in: directory, as: export.user(caller), since: export.recently)
  }

  /// - Parameter since: the time of the oldest cached state that may answer; nil for none.
  func lookup(_ name: [UInt8], in directory: FilerObject, as user: AuthsysParms, since: Instant?)
    throws(Nfsstat4) -> FilerObject
  {
    try directory.requireDirectory()
    try NFS4.checkName(name)
    // Checking the directory is worth a request only if the name is cached. Even an unchanged
    // directory does not keep a name for ever, because a volume may be mounted there.
    let oldest = export.checkTime - export.definition.revalidateTime
    if let since, !directory.isBusy || export.isOutOfReach,
      export.entries.handle(of: name, in: directory, epoch: directory.lastSeen.epoch, since: oldest)
        != nil
    {
      guard try export.accessReplies.rights(of: user, to: directory, since: since).contains(.LOOKUP)
      else { throw .NFS4ERR_ACCESS }
      if let known = try cached(name, in: directory, since: since),
        (try? known.snapshot(since: since).status.linkCount) ?? 0 > 0
      {
        return known
      }
    }
    let found = try ask(name, in: directory, as: user)
    export.readers.record(user, for: directory)
    return found
  }

  /// Looks up a name for the MDS itself. The result's attributes may be old.
  /// - Throws: the errors of LOOKUP.
  package func find(_ name: [UInt8], in directory: FilerObject, since: Instant? = nil)
    throws(Nfsstat4) -> FilerObject
  {
    try directory.requireDirectory()
    try NFS4.checkName(name)
    if let known = try cached(name, in: directory, since: since ?? export.recently) {
      return known
    }
    return try export.readers.attempt(on: directory) { user throws(Nfsstat4) in
      try ask(name, in: directory, as: user)
    }
  }

  /// - Throws: NFS4ERR_NOENT if the name is known not to exist.
  private func cached(_ name: [UInt8], in directory: FilerObject, since: Instant) throws(Nfsstat4)
    -> FilerObject?
  {
    let epoch = try directory.snapshot(since: since).epoch
    guard let known = export.entries.handle(of: name, in: directory, epoch: epoch) else {
      return nil
    }
    guard let known else { throw .NFS4ERR_NOENT }
    let object = export.objects.cached(remote: known)
    object?.record(FilerObject.Location(directory: directory.remote, name: name))
    return object
  }

  private func ask(_ name: [UInt8], in directory: FilerObject, as user: AuthsysParms)
    throws(Nfsstat4) -> FilerObject
  {
    directory.awaitTick()
    // If the directory has changed since, its next attributes end this epoch.
    let epoch = directory.lastSeen.epoch
    let ticket = Ticket()
    do throws(Nfsstat4) {
      let (found, rights) = try export.client.lookup(name, in: directory.remote, as: user)
      let object = try entry(found, named: name, in: directory, ticket)
      export.accessReplies.record(rights, of: user, to: object, ticket)
      record([(name, object.remote)], in: directory, epoch: epoch, ticket)
      return object
    } catch {
      if error == .NFS4ERR_NOENT {
        export.entries.record([(name, nil)], in: directory, epoch: epoch, ticket: ticket)
      }
      throw error == .NFS4ERR_MOVED ? export.refuseReferral(in: directory) : error
    }
  }

  /// Records the names in a reply, and notes the objects that others have replaced.
  private func record(
    _ names: [(name: [UInt8], handle: NfsFh4?)], in directory: FilerObject, epoch: UInt64,
    _ ticket: Ticket
  ) {
    let successors = export.entries.record(names, in: directory, epoch: epoch, ticket: ticket)
      .compactMap(export.objects.cached(remote:))
    for object in successors { object.state.withLock { $0.changedByOthersAt = ticket.sentAt } }
    guard successors.contains(where: { $0.type == .NF4DIR }), case let seen = directory.lastSeen,
      seen.isSettled, seen.epoch == epoch
    else { return }
    // A volume has come or gone. Clients keep the old name until the directory seems changed.
    export.versions.end(seen.status)
    export.versions.save()
  }

  /// Returns the object that a reply has found under a name.
  /// - Throws: NFS4ERR_ACCESS if it is on another file system, and `crossmnt` is off.
  func entry(
    _ found: FileAttributes, named name: [UInt8], in directory: FilerObject, _ ticket: Ticket
  )
    throws(Nfsstat4) -> FilerObject
  {
    guard found.fsid == directory.inode.key.fsid || export.definition.crossesMounts else {
      throw .NFS4ERR_ACCESS
    }
    let object = try export.objects.object(found, ticket, in: export)
    object.record(FilerObject.Location(directory: directory.remote, name: name))
    return object
  }

  /// LOOKUPP of a directory below the export's root.
  /// - Throws: NFS4ERR_STALE if it has left the export, and the errors of LOOKUPP.
  package func parent(of directory: FilerObject, for caller: Caller) throws(Nfsstat4) -> FilerObject
  {
    try directory.requireDirectory()
    guard try export.accessReplies.rights(of: export.user(caller), to: directory).contains(.LOOKUP)
    else {
      throw .NFS4ERR_ACCESS
    }
    // The filer may export more than the MDS does, so the way to the root must be proven.
    guard try export.visibility.currentPath(of: directory) != nil,
      let above = directory.state.withLock({ $0.locations.first?.directory })
    else { throw .NFS4ERR_STALE }
    return try export.objects.object(remote: above, in: export)
  }

  /// Asks the filer for a directory's parent, which may lie outside the export.
  func findParent(of directory: FilerObject) throws(Nfsstat4) -> FilerObject {
    let ticket = Ticket()
    let found = try export.readers.attempt(on: directory) { user throws(Nfsstat4) in
      try export.client.lookup(Array("..".utf8), in: directory.remote, as: user).attributes
    }
    // An NFSv3 server's root is its own parent.
    guard found.filehandle != directory.remote else { throw .NFS4ERR_STALE }
    let root = try export.root()
    // The root's handle from MOUNT can differ from the one that LOOKUP returns.
    if found.fsid == root.inode.key.fsid, found.fileid == root.fileid { return root }
    return try export.objects.object(found, ticket, in: export)
  }

  /// READLINK. A link has no permissions, and its text never changes.
  /// - Throws: NFS4ERR_WRONG_TYPE for any other object, NFS4ERR_STALE, or an I/O error.
  package func readLink(_ link: FilerObject, since: Instant? = nil) throws(Nfsstat4) -> [UInt8] {
    guard link.type == .NF4LNK else { throw .NFS4ERR_WRONG_TYPE }
    if let known = link.state.withLock({ $0.linkText }) {
      _ = try link.snapshot(since: since)
      export.accessTimes.recordUse(of: link)
      return known
    }
    let text = try export.readers.attempt(on: link) { user throws(Nfsstat4) in
      try export.client.readLink(link.remote, as: user)
    }
    link.state.withLock { $0.linkText = text }
    export.accessTimes.recordRead(of: link)
    return text
  }

  // MARK: Listings

  /// Converts a cookie of the filer to one for clients, and back. Programs see cookies in
  /// telldir(3), so all remain as they are except 1 and 2, which NFSv4 reserves.
  private static func exchanged(cookie: UInt64) -> UInt64 {
    let spare: UInt64 = 0x7fff_ffff_6a09_e660
    return [1, 2, spare + 1, spare + 2].contains(cookie) ? cookie ^ spare : cookie
  }

  /// READDIR. See `NamespaceReading.readDirectory`.
  /// - Throws: NFS4ERR_NOTDIR, NFS4ERR_ACCESS, NFS4ERR_BAD_COOKIE, or an I/O error.
  package func readDirectory(
    _ directory: FilerObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    let user = try export.user(caller)
    // The directory has been checked since the caller's last lock, and its entries must be too.
    let since = max(export.recently, directory.state.withLock { $0.pointAt })
    let rights = try export.accessReplies.rights(of: user, to: directory, since: since)
    guard rights.contains(.READ) else { throw .NFS4ERR_ACCESS }
    let needsStatus = !mask.isSubset(of: Bitmap4(attributes: [FATTR4.RDATTR_ERROR]))
    return try list(directory, after: cookie, since: since, as: user) { entry in
      var attributes = FileAttributes.refused(.NFS4_OK)
      do throws(Nfsstat4) {
        if needsStatus {
          guard rights.contains(.LOOKUP) else { throw .NFS4ERR_ACCESS }
          if entry.refusal == .NFS4ERR_MOVED { throw export.refuseReferral(in: directory) }
          let object =
            if let known = entry.object { known } else {
              try lookup(entry.name, in: directory, as: user, since: since)
            }
          attributes = try export.attributes.attributes(of: object, mask: mask, since: since)
        }
      } catch {
        // The entry was removed after the directory was read.
        if error == .NFS4ERR_NOENT || error == .NFS4ERR_STALE { return true }
        attributes = .refused(error)
      }
      return body(DirectoryEntry(name: entry.name, cookie: entry.cookie, attributes: attributes))
    }
  }

  /// Lists directories from a cookie each, and checks those above them, all in one round trip. The
  /// replies then answer from the cache, and failures show at their use.
  package func preload(_ listings: [(directory: FilerObject, cookie: UInt64)]) {
    guard !export.isOutOfReach else { return }
    let since = export.checkTime
    let above = listings.flatMap(\.directory.ancestors)
    let lists: [@Sendable () -> Void] = listings.map { directory, cookie in
      { [export] in
        _ = try? export.names.list(directory, after: cookie, since: since) { _ in false }
      }
    }
    let checks: [@Sendable () -> Void] = [
      { FilerObject.refresh(above, since: since) },
      { [export] in export.commonRights.prepare(listings.map(\.directory)) },
    ]
    concurrently(checks + lists)
  }

  /// Returns the names in a directory for the MDS itself.
  /// - Throws: I/O errors.
  package func names(in directory: FilerObject) throws(Nfsstat4) -> [[UInt8]] {
    var names: [[UInt8]] = []
    try list(directory, after: 0, since: export.recently) { entry in
      names.append(entry.name)
      return true
    }
    return names
  }

  /// Lists a directory for the MDS itself, and checks whether the entries that it needs are public.
  /// - Parameter limit: the number of entries after which the listing may end early.
  /// - Returns: the type of each entry; nil if the filer has withheld it.
  /// - Throws: I/O errors.
  package func survey(_ directory: FilerObject, limit: Int, needs: ([UInt8]) -> Bool)
    throws(Nfsstat4) -> (types: [[UInt8]: NfsFtype4?], isComplete: Bool)
  {
    var types: [[UInt8]: NfsFtype4?] = [:]
    var needed: [FilerObject] = []
    let isComplete = try list(directory, after: 0, since: export.recently) { entry in
      types[entry.name] = .some(entry.object?.type)
      if let object = entry.object, needs(entry.name) { needed.append(object) }
      return types.count <= limit
    }
    export.commonRights.prepare(needed)
    return (types, isComplete)
  }

  /// Calls `body` with the handle of every regular file, under each name that `serve` excludes.
  /// - Returns: false if it had to skip something that cannot be read.
  package func forEachExcludedFile(_ body: (NfsFh4) -> Void) -> Bool {
    let definition = export.definition
    var isComplete = true
    func walk(_ directory: FilerObject, _ path: String, depth: Int) throws(Nfsstat4) {
      guard depth < 500 else { throw .NFS4ERR_NAMETOOLONG }
      try list(directory, after: 0, since: export.recently) { entry in
        let below = path + String(decoding: entry.name, as: UTF8.self)
        do throws(Nfsstat4) {
          let object =
            if let known = entry.object { known } else { try find(entry.name, in: directory) }
          if object.type == .NF4DIR { try walk(object, below + "/", depth: depth + 1) }
          if object.type == .NF4REG, !definition.mayServe(below, object.lastSeen.status.size) {
            body(object.handle)
          }
        } catch {
          // An entry that has just been removed hides nothing.
          if error != .NFS4ERR_NOENT, error != .NFS4ERR_STALE { isComplete = false }
        }
        return true
      }
    }
    return (try? walk(export.root(), "", depth: 0)) != nil && isComplete
  }

  /// Calls `body` with each entry after a cookie until it returns false. The cookies are those that
  /// clients see.
  /// - Parameter user: nil for the MDS itself.
  /// - Returns: whether the end was reached.
  @discardableResult
  func list(
    _ directory: FilerObject, after cookie: UInt64, since: Instant, as user: AuthsysParms? = nil,
    _ body: (EntryCache.Entry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    guard cookie == 0 || cookie > 2 else { throw .NFS4ERR_BAD_COOKIE }
    var position = Self.exchanged(cookie: cookie)
    var starts = Set<UInt64>()
    // A filer whose cookies repeat would otherwise be listed for ever.
    while starts.insert(position).inserted {
      func next() throws(Nfsstat4) -> EntryCache.Page {
        try self.page(of: directory, after: position, since: since, as: user)
      }
      // Peers that start at once share one reply. Further pages are read side by side.
      let isShared = user == nil && position == 0 && export.meter.isFar && export.isResponsive
      let page =
        try isShared ? directory.listing.withLock { _ in Result(catching: next) }.get() : next()
      for var entry in page.entries {
        position = entry.cookie
        entry.cookie = Self.exchanged(cookie: entry.cookie)
        guard body(entry) else { return false }
      }
      if page.isEnd { return true }
    }
    throw .NFS4ERR_IO
  }

  private func page(
    of directory: FilerObject, after cookie: UInt64, since: Instant, as user: AuthsysParms?
  ) throws(Nfsstat4) -> EntryCache.Page {
    let (known, verifier) = export.entries.page(of: directory, at: cookie)
    if let known, known.sentAt >= since, known.state == directory.cached(since: since)?.transient {
      return known
    }
    directory.awaitTick()
    var before = directory.lastSeen
    let ticket = Ticket()
    func read(as user: AuthsysParms) throws(Nfsstat4) -> FilerListing {
      let (client, remote) = (export.client, directory.remote)
      do throws(Nfsstat4) {
        return try client.readDirectory(remote, after: cookie, verifier: verifier, as: user)
      } catch {
        guard cookie != 0, error == .NFS4ERR_BAD_COOKIE || error == .NFS4ERR_NOT_SAME else {
          throw error
        }
      }
      // The verifier is forgotten or outdated. Linux's client then starts again too.
      let new = try client.readDirectory(remote, after: 0, verifier: 0, as: user).verifier
      return try client.readDirectory(remote, after: cookie, verifier: new, as: user)
    }
    let listing =
      if let user { try read(as: user) } else { try export.readers.attempt(on: directory, read) }
    if let found = listing.directory {
      let after = try directory.absorb(found, ticket)
      // Settled attributes that were there before and afterwards cover the entries too.
      if after.isSettled, after.status.fingerprint == before.status.fingerprint { before = after }
    }
    let entries = listing.entries.map { listed in
      let found = listed.attributes
      return EntryCache.Entry(
        name: listed.name, cookie: listed.cookie,
        object: try? entry(found, named: listed.name, in: directory, ticket), fileid: found.fileid,
        refusal: found.rdattrError)
    }
    let page = EntryCache.Page(
      start: cookie, entries: entries, verifier: listing.verifier, isEnd: listing.isEnd,
      sentAt: ticket.sentAt, state: before.transient)
    export.entries.record(page, of: directory)
    // With NFSv3, Linux lists a mount point without its handle.
    export.entries.doubt(
      entries.filter { $0.object == nil && $0.refusal == nil }.map(\.name), in: directory,
      isOwnChange: false)
    record(
      entries.compactMap { entry in entry.object.map { (entry.name, $0.remote) } }, in: directory,
      epoch: before.epoch, ticket)
    return page
  }
}
