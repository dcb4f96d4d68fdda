import NFSSessions
import NFSv4
import XDR

extension MetadataOperations {
  /// Runs READDIR, which encodes its results in place.
  func performReaddir(
    _ run: inout CompoundRun, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    let limit = run.remainingReplyBytes(after: encoder)
    try run.runEncoding(READDIR.self, &encoder) { a, e throws(Nfsstat4) in
      try readdir(a, &context, replyLimitBytes: limit, &e)
    }
  }

  /// READDIR (RFC 8881 §18.23). Cookies never become invalid, so the verifier is always 0.
  ///
  /// A file's attributes are withheld while a data server may still serve an older version. Its
  /// entry then has only the type and the file ID, with `rdattr_error` set. A client that does not
  /// ask for `rdattr_error` would take such an entry for complete, so that client waits instead.
  func readdir(
    _ arguments: READDIR4args, _ context: inout Context, replyLimitBytes: Int,
    _ encoder: inout XDREncoder
  ) throws(Nfsstat4) {
    let directory = try context.object()
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    guard arguments.cookie != 1, arguments.cookie != 2 else { throw .NFS4ERR_BAD_COOKIE }
    guard arguments.cookieverf == 0 else { throw .NFS4ERR_NOT_SAME }
    guard arguments.attrRequest.intersection(FileAttributes.writeOnly).isEmpty else {
      throw .NFS4ERR_INVAL
    }
    let mask = arguments.attrRequest.intersection(context.attributes)
    let question = try question(arguments, mask, on: directory, replyLimitBytes, context)
    if let question, replyFromCache(question, &encoder) { return }
    guard context.mayBlock else { throw .wouldBlock }
    let asked = now()
    let mark = encoder.mark
    var fileids: [UInt64]? = question == nil ? nil : []
    // The change barrier needs each entry's change attribute and filehandle.
    let isVersion = !mask.intersection(ServerAttributes.writers).isEmpty
    let needed = isVersion ? Bitmap4(attributes: [FATTR4.CHANGE, FATTR4.FILEHANDLE]) : Bitmap4()
    var writer = ReaddirWriter(
      cookieverf: 0, dircount: arguments.dircount, maxcount: arguments.maxcount,
      replyLimitBytes: replyLimitBytes, to: &encoder)
    // The server's attributes are the same for all entries, so take them from the directory.
    var common = FileAttributes()
    try attributeProvider.addServerAttributes(of: directory, mask: mask, to: &common, context)
    var failure: Nfsstat4?
    let eof = try fileSystem.readDirectory(
      directory, after: arguments.cookie, mask: mask.union(needed), for: context.caller
    ) { entry in
      var attributes = entry.attributes
      if isVersion, let file = attributes.filehandle, let change = attributes.change,
        case let listable = attributeProvider.reportableChange(
          change, of: file, to: context.clientid),
        listable != change
      {
        fileids = nil
        if listable != nil {
          attributes.change = listable
        } else if mask.contains(bit: FATTR4.RDATTR_ERROR) {
          attributes = attributes.identity
          attributes.rdattrError = .NFS4ERR_DELAY
        } else {
          failure = context.parking.park(until: .cleared(file.detached()))
          return false
        }
      }
      if attributes.rdattrError == nil || attributes.rdattrError == .NFS4_OK {
        attributes.addServerAttributes(from: common)
        // This fails only on an event loop.
        try? attributeProvider.nameOwners(in: &attributes, mask: mask, context)
        if let fileid = attributes.fileid { fileids?.append(fileid) }
      } else if mask.contains(bit: FATTR4.RDATTR_ERROR) || mask.isEmpty {
        fileids = nil
      } else {
        failure = attributes.rdattrError
        return false
      }
      return writer.append(
        cookie: entry.cookie, name: entry.name, attributes: attributes, mask: mask, to: &encoder)
    }
    if let failure { throw failure }
    try writer.finish(eof: eof, to: &encoder)
    guard let question, let fileids else { return }
    let listing = ListingCache.Reply(
      bytes: encoder.copy(since: mark), fileids: fileids.sorted(), asked: asked)
    listings.withLock { $0.record(listing, to: question) }
  }

  // MARK: Listing cache

  /// - Returns: the cache key, or nil if the reply cannot be cached.
  private func question(
    _ arguments: READDIR4args, _ mask: Bitmap4, on directory: FileSystem.Object,
    _ replyLimitBytes: Int,
    _ context: Context
  ) throws(Nfsstat4) -> ListingCache.Question? {
    guard let version = try fileSystem.listingVersion(of: directory, for: context.caller) else {
      return nil
    }
    let clientid = context.clientid
    // A client with a recalled delegation sees a different version than other clients do.
    guard !withState({ $0.index.clients.hasRecalled(clientid) }) else { return nil }
    return ListingCache.Question(
      directory: directory.handle.detached(), principal: context.caller.principal,
      options: fileSystem.clientOptions(of: directory, for: context.caller),
      cookie: arguments.cookie, mask: mask, dircount: arguments.dircount,
      limitBytes: min(Int(arguments.maxcount), replyLimitBytes), version: version)
  }

  private func replyFromCache(
    _ question: ListingCache.Question, _ encoder: inout XDREncoder
  ) -> Bool {
    let now = now()
    guard let listing = listings.withLock({ $0.reply(to: question, now: now) }),
      !fileSystem.wasChanged(anyOf: listing.fileids)
    else { return false }
    encoder.encoded(listing.bytes)
    return true
  }
}

extension FileAttributes {
  /// The immutable attributes that a directory listing needs.
  fileprivate var identity: FileAttributes {
    var identity = FileAttributes()
    identity.type = type
    identity.fileid = fileid
    identity.mountedOnFileid = mountedOnFileid
    return identity
  }

  /// Copies the attributes that the server provides from `common`.
  fileprivate mutating func addServerAttributes(from common: FileAttributes) {
    supportedAttrs = common.supportedAttrs
    suppattrExclcreat = common.suppattrExclcreat
    openArguments = common.openArguments
    leaseTime = common.leaseTime
    maxread = common.maxread
    maxwrite = common.maxwrite
    changeAttrType = changeAttrType ?? common.changeAttrType
    rdattrError = .NFS4_OK
    fsLayoutTypes = common.fsLayoutTypes
    mdsthreshold = common.mdsthreshold
  }
}
