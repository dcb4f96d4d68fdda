import Dispatch
import Exports
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization
import VFS
import XDR

/// Calls a filer with NFSv4.1 or NFSv4.2 (RFC 8881, RFC 7862).
final class NFSv4Client: FilerClient {
  let facts: FilerFacts
  let table: NFSv4StateTable
  let contents: NFSv4Contents
  private let locks: NFSv4LockTable?
  /// The attributes of the exported directory's file system.
  private let root: FileAttributes

  private var session: NFSv4Session { table.session }

  private static let fileSystem = Bitmap4(attributes: [
    FATTR4.FILES_AVAIL, FATTR4.FILES_FREE, FATTR4.FILES_TOTAL, FATTR4.SPACE_AVAIL,
    FATTR4.SPACE_FREE, FATTR4.SPACE_TOTAL, FATTR4.MAXNAME, FATTR4.MAXLINK, FATTR4.MAXFILESIZE,
    FATTR4.CASE_INSENSITIVE, FATTR4.CASE_PRESERVING, FATTR4.TIME_DELTA, FATTR4.LINK_SUPPORT,
    FATTR4.SYMLINK_SUPPORT, FATTR4.XATTR_SUPPORT, FATTR4.ACLSUPPORT,
  ])
  private static let withACL = Bitmap4.filerObject.union(Bitmap4(attributes: [FATTR4.ACL]))

  /// Connects, and finds the exported directory.
  init(_ options: FilerOptions, timeout: Duration = .seconds(5)) throws(StorageError) {
    let runs: NFSv4StoredClient.Runs?
    do {
      runs = try options.store.map { store throws(StateStoreError) in
        try NFSv4StoredClient.Runs(options, in: store)
      }
    } catch {
      throw StorageError("cannot read the locks of \(options.address): \(error)", .outage)
    }
    let found = try NFSv4Export(
      options, name: runs?.current.name ?? options.clientName, until: .now() + timeout.inSeconds)
    table = found.table
    root = found.attributes
    contents = NFSv4Contents(table, limits: root)
    locks = runs.map { NFSv4LockTable(beside: found.table, $0, lease: found.attributes.leaseTime) }
    let supported = root.supportedAttrs ?? Bitmap4()
    facts = FilerFacts(
      version: table.session.minorversion == 2 ? .v42 : .v41, root: found.handle,
      hasACLs: supported.contains(bit: FATTR4.ACL) && root.aclsupport != 0,
      delegatesTimestamps: supported.contains(bit: FATTR4.TIME_DELEG_MODIFY),
      leaseTime: root.leaseTime.map { .seconds($0) })
  }

  deinit {
    // This may run on an event loop, so it must not wait for the filer.
    table.session.shutDown(keepsState: true)
    locks?.shutDown(keepsLocks: true, waits: false)
  }

  func shutDown(keepsLocks: Bool) {
    locks?.shutDown(keepsLocks: keepsLocks, waits: true)
    session.shutDown(keepsState: false)
  }

  func reconnect() { for table in locks?.tables ?? [table] { table.session.disconnect() } }

  private func query(
    _ required: [NFSv4Operation], then optional: [NFSv4Operation] = [], as user: User,
    hasFallback: Bool = false
  ) -> NFSv4Reply {
    var job = NFSv4Job(required, then: optional, as: user)
    job.hasFallback = hasFallback
    return session.call(.query) { _ in job }
  }

  private func change(_ required: [NFSv4Operation], then optional: [NFSv4Operation], as user: User)
    -> NFSv4Reply
  {
    session.call(.change) { _ in NFSv4Job(required, then: optional, as: user) }
  }

  // MARK: Attributes and permissions

  private func attributes(in reply: NFSv4Reply, at index: Int) throws(Nfsstat4) -> FileAttributes {
    try reply.result(GETATTR.self, at: index)
    guard let attributes = reply.attributes(at: index) else { throw session.invalid("GETATTR") }
    return attributes
  }

  func attributes(of objects: [NfsFh4], as user: User) -> [Result<FileAttributes, Nfsstat4>] {
    session.batch(objects.count, .query) { index, _ in
      NFSv4Job([.put(objects[index]), .attributes], as: user)
    }.map { reply in Result { () throws(Nfsstat4) in try attributes(in: reply, at: 1) } }
  }

  func acls(of objects: [NfsFh4], as user: User) -> [Result<FileAttributes, Nfsstat4>] {
    guard facts.hasACLs else { return attributes(of: objects, as: user) }
    let replies = session.batch(objects.count, .query) { index, _ in
      var job = NFSv4Job([.put(objects[index]), .get(Self.withACL)], as: user)
      job.hasFallback = true
      return job
    }
    var results = replies.map { $0.attributes(at: 1).map(Result.success) ?? .failure($0.status) }
    let refused = results.indices.filter {
      (try? results[$0].get()) == nil && Self.mayConcernACL(replies[$0].status)
    }
    let plain = attributes(of: refused.map { objects[$0] }, as: user)
    for (index, result) in zip(refused, plain) { results[index] = result }
    return results
  }

  /// Whether a call that has failed may succeed without the ACL. An ACL that is too large to
  /// decode leaves the status at NFS4_OK or NFS4ERR_IO.
  private static func mayConcernACL(_ status: Nfsstat4) -> Bool {
    ![
      .NFS4ERR_DELAY, .NFS4ERR_STALE, .NFS4ERR_BADHANDLE, .NFS4ERR_MOVED, .NFS4ERR_NOENT,
      .NFS4ERR_NOTDIR, .NFS4ERR_BAD_COOKIE, .NFS4ERR_NOT_SAME,
    ].contains(status)
  }

  func fileSystem(of object: NfsFh4, as user: User) throws(Nfsstat4) -> FileAttributes {
    let mask = Self.fileSystem.intersection(FATTR4.all(in: session.minorversion))
    let reply = query(
      [.put(object), .get(mask.intersection(root.supportedAttrs ?? mask))], as: user)
    let result = try reply.result(GETATTR.self, at: 1)
    guard let attributes = try? FileAttributes(decoding: result.objAttributes) else {
      throw session.invalid("GETATTR")
    }
    return attributes
  }

  private var allRights: Access4 { Access4(rawValue: root.xattrSupport == true ? 0x1FF : 0x3F) }
  private var access: NFSv4Operation { .init(ACCESS.self, .init(access: allRights)) }

  private func rights(in reply: NFSv4Reply, at index: Int) throws(Nfsstat4) -> Access4 {
    try reply.result(ACCESS.self, at: index).access.intersection(allRights)
  }

  func access(to objects: [NfsFh4], as user: User) -> [Result<(Access4, FileAttributes?), Nfsstat4>]
  {
    session.batch(objects.count, .query) { index, _ in
      NFSv4Job([.put(objects[index]), access], then: [.attributes], as: user)
    }.map { reply in
      Result { () throws(Nfsstat4) in (try rights(in: reply, at: 1), reply.attributes(at: 2)) }
    }
  }

  func setAttributes(
    _ attributes: FileAttributes, of object: NfsFh4, through open: (any FilerOpen)?, as user: User
  ) -> (SetAttributesResult, FileAttributes?) {
    let values = Fattr4(attributes, mask: FileAttributes.writable)
    func job(_ stateid: Stateid4) -> NFSv4Job {
      let operation = NFSv4Operation(SETATTR.self, .init(stateid: stateid, objAttributes: values))
      return NFSv4Job([.put(object), operation], then: [.attributes], as: user)
    }
    var reply: NFSv4Reply
    do {
      if attributes.size == nil {
        reply = session.call(.change) { _ in job(.anonymous) }
      } else {
        table.delegations.end(of: object)
        reply = try contents.call(.change, on: object, through: open, for: .write, as: user, job)
      }
    } catch { reply = NFSv4Reply(status: error) }
    guard let result = try? reply.result(SETATTR.self, at: 1) else {
      let set = (try? Bitmap4(xdr: reply.refusal)) ?? Bitmap4()
      return (SetAttributesResult(status: reply.status, set: set), nil)
    }
    return (SetAttributesResult(status: .NFS4_OK, set: result.attrsset), reply.attributes(at: 2))
  }

  // MARK: Names

  func lookup(_ name: [UInt8], in directory: NfsFh4, as user: User) throws(Nfsstat4)
    -> (attributes: FileAttributes, rights: Access4?)
  {
    let step: NFSv4Operation =
      name == Array("..".utf8)
      ? .init(LOOKUPP.self, Void4()) : .init(LOOKUP.self, .init(objname: name))
    let path = [.put(directory), step, .handle]
    var reply = query(
      path + [facts.hasACLs ? .get(Self.withACL) : .attributes], then: [access], as: user,
      hasFallback: facts.hasACLs)
    // If the filer refuses the name itself, the ACL is not the reason.
    if facts.hasACLs, reply.attributes(at: 3) == nil, Self.mayConcernACL(reply.status),
      reply.values.count >= 3 || reply.defect != nil
    {
      reply = query(path + [.attributes], as: user)
    }
    var attributes = try attributes(in: reply, at: 3)
    attributes.filehandle = try reply.result(GETFH.self, at: 2).object.detached()
    return (attributes, try? rights(in: reply, at: 4))
  }

  func readLink(_ link: NfsFh4, as user: User) throws(Nfsstat4) -> [UInt8] {
    try query([.put(link), .init(READLINK.self, Void4())], as: user).result(READLINK.self, at: 1)
      .link
  }

  func readDirectory(
    _ directory: NfsFh4, after cookie: UInt64, verifier: UInt64, as user: User
  ) throws(Nfsstat4) -> FilerListing {
    func page(withACLs: Bool) throws(Nfsstat4) -> FilerListing {
      try self.page(of: directory, after: cookie, verifier: verifier, withACLs: withACLs, as: user)
    }
    guard facts.hasACLs else { return try page(withACLs: false) }
    var listing: FilerListing
    do { listing = try page(withACLs: true) } catch {
      guard Self.mayConcernACL(error) else { throw error }
      return try page(withACLs: false)
    }
    let refused = listing.entries.indices.filter {
      listing.entries[$0].attributes.rdattrError.map(Self.mayConcernACL) ?? false
    }
    guard !refused.isEmpty else { return listing }
    let plain = try page(withACLs: false)
    let byName = Dictionary(plain.entries.map { ($0.name, $0.attributes) }) { first, _ in first }
    for index in refused {
      if let found = byName[listing.entries[index].name] {
        listing.entries[index].attributes = found
      }
    }
    listing.directory = plain.directory
    return listing
  }

  private func page(
    of directory: NfsFh4, after cookie: UInt64, verifier: UInt64, withACLs: Bool, as user: User
  ) throws(Nfsstat4) -> FilerListing {
    let mask = (withACLs ? Self.withACL : .filerObject).union(
      Bitmap4(attributes: [FATTR4.FILEHANDLE, FATTR4.RDATTR_ERROR, FATTR4.MOUNTED_ON_FILEID]))
    var position = (cookie: cookie, verifier: cookie == 0 ? 0 : verifier)
    // A filer should not list "." and "..", but if it does, they can fill two small pages.
    for _ in 0..<3 {
      let reply = session.call(.query) { view in
        let bytes = min(view.limits.maxresponsesize - NFSv4Contents.overheadBytes, 256 << 10)
        let arguments = READDIR4args(
          cookie: position.cookie, cookieverf: position.verifier, dircount: bytes, maxcount: bytes,
          attrRequest: mask)
        var job = NFSv4Job(
          [.put(directory), .init(READDIR.self, arguments, replyBytes: Int(bytes))],
          then: [.attributes], as: user)
        job.hasFallback = withACLs
        return job
      }
      let result = try reply.result(READDIR.self, at: 1)
      var entries: [DirectoryEntry] = []
      for entry in result.entries
      where ![".", ".."].contains(where: { $0.utf8.elementsEqual(entry.name) }) {
        guard !entry.name.isEmpty,
          !entry.name.contains(where: { $0 == 0 || $0 == UInt8(ascii: "/") }),
          entry.cookie != 0, entry.cookie != cookie
        else { throw session.invalid("READDIR has an invalid name or cookie") }
        let decoded = try? FileAttributes(decoding: entry.attrs)
        if decoded == nil, !withACLs { throw session.invalid("READDIR has invalid attributes") }
        var attributes = FileAttributes()
        let error = decoded.map { $0.rdattrError ?? .NFS4_OK } ?? .NFS4ERR_IO
        if error == .NFS4_OK, let all = decoded?.completed, all.filehandle != nil {
          attributes = all
        } else {
          attributes.fileid = decoded?.fileid ?? decoded?.mountedOnFileid
          attributes.rdattrError = error == .NFS4_OK ? nil : error
        }
        entries.append(
          DirectoryEntry(name: entry.name, cookie: entry.cookie, attributes: attributes))
      }
      if result.eof || !entries.isEmpty {
        return FilerListing(
          entries: entries, verifier: result.cookieverf, isEnd: result.eof,
          directory: reply.attributes(at: 2))
      }
      position = (result.entries.last?.cookie ?? position.cookie, result.cookieverf)
    }
    throw withACLs ? .NFS4ERR_TOOSMALL : session.invalid("READDIR makes no progress")
  }

  func create(
    _ name: [UInt8], in directory: NfsFh4, attributes: FileAttributes, verifier: Verifier4?,
    access: FileAccess, as user: User
  ) throws(Nfsstat4) -> (FilerCreation, any FilerOpen) {
    let owner = try table.makeOwner()
    let all = Fattr4(attributes, mask: FileAttributes.writable)
    func send(_ how: Createhow4) -> NFSv4Reply {
      session.call(.change) { view in
        let open = NFSv4OpenState.operation(
          .null(name), access, owner: owner, in: view, how: .create(how))
        return NFSv4Job([.put(directory), open], then: afterCreation(in: directory), as: user)
      }
    }
    let first = Fattr4(
      attributes, mask: all.attrmask.intersection(root.suppattrExclcreat ?? Bitmap4()))
    var reply = send(verifier.map { .exclusive41(.init(verf: $0, attrs: first)) } ?? .guarded(all))
    var sent = verifier == nil ? all.attrmask : first.attrmask
    if verifier != nil, reply.values.count == 1, reply.status == .NFS4ERR_NOTSUPP {
      // The filer cannot store a verifier.
      reply = send(.guarded(all))
      sent = all.attrmask
    }
    let result = try reply.result(OPEN.self, at: 1)
    let file = try handle(of: name, in: directory, after: reply, as: user)
    let open = NFSv4Open(NFSv4OpenState(file, access, as: user, owner: owner, in: table))
    try open.state.adopt(reply)
    var creation = try creation(of: file, reply, result.cinfo, set: result.attrset, as: user)
    let rest = Bitmap4(
      all.attrmask.word0 & ~sent.word0, all.attrmask.word1 & ~sent.word1,
      all.attrmask.word2 & ~sent.word2)
    if !rest.isEmpty, let later = try? FileAttributes(decoding: Fattr4(attributes, mask: rest)) {
      // The file exists now, so a failure only leaves attributes out of `set`.
      let through = access.contains(.write) ? open : nil
      let (outcome, new) = setAttributes(later, of: file, through: through, as: user)
      creation.set = creation.set.union(outcome.set)
      creation.rights = nil
      creation.attributes = try current(new, of: file, as: user)
    }
    return (creation, open)
  }

  private func afterCreation(in directory: NfsFh4) -> [NFSv4Operation] {
    [.handle, .attributes, access, .put(directory), .attributes]
  }

  /// Runs a query that completes a change. Giving up would make the caller repeat the change.
  private func complete(_ operations: [NFSv4Operation], as user: User) -> NFSv4Reply {
    session.call(.state) { _ in NFSv4Job(operations, as: user) }
  }

  private func handle(
    of name: [UInt8], in directory: NfsFh4, after reply: NFSv4Reply, as user: User
  ) throws(Nfsstat4) -> NfsFh4 {
    let lookup = NFSv4Operation(LOOKUP.self, .init(objname: name))
    let reply =
      reply.values.count > 2 ? reply : complete([.put(directory), lookup, .handle], as: user)
    return try reply.result(GETFH.self, at: 2).object.detached()
  }

  private func creation(
    of object: NfsFh4, _ reply: NFSv4Reply, _ info: ChangeInfo4, set: Bitmap4, as user: User
  ) throws(Nfsstat4) -> FilerCreation {
    FilerCreation(
      attributes: try current(reply.attributes(at: 3), of: object, as: user), set: set,
      directory: .init(info, reply.attributes(at: 6)), rights: try? rights(in: reply, at: 4))
  }

  /// Returns a new object's attributes with its handle, and fetches them unless they are known.
  private func current(_ known: FileAttributes?, of object: NfsFh4, as user: User) throws(Nfsstat4)
    -> FileAttributes
  {
    guard var attributes = known else {
      let reply = complete([.put(object), .attributes], as: user)
      return try current(attributes(in: reply, at: 1), of: object, as: user)
    }
    attributes.filehandle = object
    return attributes
  }

  func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: NfsFh4, attributes: FileAttributes,
    as user: User
  ) throws(Nfsstat4) -> FilerCreation {
    let arguments = CREATE4args(
      objtype: type, objname: name, createattrs: Fattr4(attributes, mask: FileAttributes.writable))
    let reply = change(
      [.put(directory), .init(CREATE.self, arguments)], then: afterCreation(in: directory),
      as: user)
    let result = try reply.result(CREATE.self, at: 1)
    let object = try handle(of: name, in: directory, after: reply, as: user)
    return try creation(of: object, reply, result.cinfo, set: result.attrset, as: user)
  }

  func link(_ object: NfsFh4, as name: [UInt8], in directory: NfsFh4, as user: User)
    throws(Nfsstat4) -> FilerDirectoryChange
  {
    let reply = change(
      [.put(object), .save, .put(directory), .init(LINK.self, .init(newname: name))],
      then: [.attributes], as: user)
    return .init(try reply.result(LINK.self, at: 3).cinfo, reply.attributes(at: 4))
  }

  func remove(_ name: [UInt8], in directory: NfsFh4, isDirectory _: Bool, as user: User)
    throws(Nfsstat4) -> FilerDirectoryChange
  {
    let reply = change(
      [.put(directory), .init(REMOVE.self, .init(target: name))], then: [.attributes], as: user)
    return .init(try reply.result(REMOVE.self, at: 1).cinfo, reply.attributes(at: 2))
  }

  func rename(
    _ name: [UInt8], in directory: NfsFh4, to newName: [UInt8], in newDirectory: NfsFh4,
    as user: User
  ) throws(Nfsstat4) -> (source: FilerDirectoryChange, target: FilerDirectoryChange) {
    let rename = NFSv4Operation(RENAME.self, .init(oldname: name, newname: newName))
    let isWithin = directory == newDirectory
    let reply = change(
      [.put(directory), .save, .put(newDirectory), rename],
      then: isWithin ? [.attributes] : [.attributes, .put(directory), .attributes], as: user)
    // Filers differ in how they refuse a target. NFS4ERR_NOTDIR can also concern the directories.
    if reply.values.count == 3,
      [.NFS4ERR_NOTEMPTY, .NFS4ERR_ISDIR, .NFS4ERR_NOTDIR].contains(reply.status)
    {
      throw .NFS4ERR_EXIST
    }
    let result = try reply.result(RENAME.self, at: 3)
    return (
      .init(result.sourceCinfo, reply.attributes(at: isWithin ? 4 : 6)),
      .init(result.targetCinfo, reply.attributes(at: 4))
    )
  }

  // MARK: Contents

  func open(_ file: NfsFh4, access: FileAccess, as user: User) throws(Nfsstat4) -> any FilerOpen {
    try table.open(file, access: access, as: user)
  }

  func read(_ ranges: [FilerRange], as user: User) -> [Result<FilerData, Nfsstat4>] {
    contents.read(ranges, as: user)
  }

  func write(
    _ data: ByteBuffer, at offset: UInt64, stability: StableHow4, through open: any FilerOpen
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4, attributes: FileAttributes?) {
    try contents.write(data, at: offset, stability: stability, through: open)
  }

  func commit(through open: any FilerOpen) throws(Nfsstat4) { try contents.commit(through: open) }

  var dataLossCount: UInt32 { contents.dataLossCount }

  var extensions: (any FilerExtensions)? { facts.version == .v42 ? contents : nil }

  func readDelegations(of files: [NfsFh4], as user: User) -> [Result<DelegationReply, Nfsstat4>] {
    do {
      return table.delegations.request(
        for: try files.map { file throws(Nfsstat4) in
          NFSv4OpenState(file, .read, as: user, owner: try table.makeOwner(), in: table)
        })
    } catch { return files.map { _ in .failure(error) } }
  }

  // MARK: Locks

  func obstacleToLocks() -> LockObstacle? {
    locks == nil ? LockObstacle(reason: "the MDS has nowhere to store them; set state_dir") : nil
  }

  func locks(of id: UInt64, through open: any FilerOpen) throws(Nfsstat4) -> any FilerLocks {
    guard let locks else { throw .NFS4ERR_NOTSUPP }
    return try locks.locks(of: id, through: open)
  }

  func conflict(with range: LockRange, isExclusive: Bool, on file: NfsFh4, as user: User)
    throws(Nfsstat4) -> RangeConflict?
  {
    try locks?.settle()
    return try session.conflict(
      with: .init(range, isExclusive: isExclusive), on: file, owner: Array("test".utf8), as: user)
  }

  @discardableResult
  func releaseInheritedLocks() -> [NfsFh4] { locks?.releaseInherited() ?? [] }

  func hasInheritedLocks(on file: NfsFh4, of user: User) -> Bool {
    locks?.isInherited(file, by: user) ?? false
  }

  func hasKeptDelegation(of file: NfsFh4) throws(Nfsstat4) -> Bool {
    if let held = table.delegations.heldStateid(of: file) { return try table.confirm(held) }
    let earlier = locks?.tables.filter(\.isInherited) ?? []
    for run in earlier where try !run.session.hasKeptEarlierState() { return false }
    return !earlier.isEmpty
  }

  var isFilerInGrace: Bool { (locks?.tables ?? [table]).contains { $0.session.isFilerInGrace } }

  func keepInheritedOpens() -> (any Sendable)? { locks.map(NFSv4LockTable.Pin.init) }
}

extension FilerDirectoryChange {
  fileprivate init(_ info: ChangeInfo4, _ attributes: FileAttributes?) {
    self.init(atomic: info.atomic ? (info.before, info.after) : nil, attributes: attributes)
  }
}
