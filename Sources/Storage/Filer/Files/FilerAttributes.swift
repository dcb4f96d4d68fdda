import Accounts
import Exports
import FilerClients
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS

/// Reads and sets the attributes of a filer's objects. See `AttributeReading`.
///
/// The major part of an fsid is the export's, and the minor part tells the filer's file systems
/// apart. Owners are numeric, whatever the filer sends.
package struct FilerAttributes {
  private static let constant = Bitmap4(attributes: [FATTR4.FILEID, FATTR4.TYPE, FATTR4.FSID])

  let export: FilerExport

  package var supported: Bitmap4 {
    let all = FileAttributes.provided.union(FileAttributes.settable)
    let word0 = export.client.facts.hasACLs ? all.word0 : all.word0 & ~(1 << FATTR4.ACL)
    return Bitmap4(word0, all.word1, all.word2)
  }

  /// - Parameter since: the time of the oldest attributes that may answer; nil for the usual one.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  package func attributes(of object: FilerObject, mask: Bitmap4, since: Instant? = nil)
    throws(Nfsstat4) -> FileAttributes
  {
    let seen =
      mask.isSubset(of: Self.constant)
      ? object.lastSeen : try object.snapshot(since: since)
    return try attributes(of: object, seen, mask: mask)
  }

  /// - Throws: the errors of `AttributeReading.attributesAfterWrite`.
  package func attributesAfterWrite(of object: FilerObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try attributes(of: object, object.snapshotAfterWrite(), mask: mask)
  }

  private func attributes(of object: FilerObject, _ seen: FilerObject.Snapshot, mask: Bitmap4)
    throws(Nfsstat4) -> FileAttributes
  {
    let status = seen.status
    var attributes = FileAttributes.constant
    attributes.filehandle = object.handle
    attributes.type = status.type
    attributes.change = object.change(seen)
    // A transient change attribute is followed by a lower one.
    attributes.changeAttrType = .NFS4_CHANGE_TYPE_IS_UNDEFINED
    attributes.size = status.size
    attributes.fsid = export.fsid(status.fsid)
    attributes.fileid = status.fileid
    attributes.mountedOnFileid = status.fileid
    attributes.mode = status.mode
    attributes.numlinks = status.linkCount
    attributes.owner = status.owner
    attributes.ownerGroup = status.group
    attributes.rawdev = status.device
    attributes.spaceUsed = status.usedBytes
    attributes.timeAccess = status.accessed
    attributes.timeMetadata = status.changed
    attributes.timeModify = status.modified
    attributes.timeCreate = status.created
    let needsSpace = !mask.intersection(FileAttributes.ofFileSystem).isEmpty
    attributes.adopt(try export.fileSystem(of: object, isCurrent: needsSpace))
    if export.client.facts.hasACLs {
      attributes.aclsupport = ACE4.SUPPORT_ALLOW_ACL | ACE4.SUPPORT_DENY_ACL
      if mask.contains(bit: FATTR4.ACL) {
        attributes.acl = try object.acl(seen).map {
          $0.isEmpty ? PosixACL(mode: status.mode).aces(isDirectory: status.type == .NF4DIR) : $0
        }
      }
    }
    try export.accounts.numberOwners(in: &attributes)
    return attributes
  }

  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  package func version(of object: FilerObject) throws(Nfsstat4) -> ContentVersion {
    let seen = try object.snapshot()
    return ContentVersion(
      change: object.change(seen), size: seen.status.size, isSettled: seen.isSettled,
      hasName: seen.status.linkCount > 0,
      changedAt: seen.status.packedChangeTime)
  }

  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  package func status(of object: FilerObject) throws(Nfsstat4) -> ObjectStatus {
    _ = try object.snapshot()
    return object.summary
  }

  /// Fetches the expired attributes of files that peers ask for, in one round trip.
  package func refresh(_ objects: [FilerObject]) {
    // Without `serve.private`, each is checked for being public before it is read.
    let checked = export.definition.servesPrivateFiles ? [] : objects
    let since = export.recently
    concurrently([
      { FilerObject.refresh(objects, since: since) },
      { [export] in export.commonRights.prepare(checked) },
    ])
  }

  /// See `LocalWriterDetection.revalidate`.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  package func revalidate(_ object: FilerObject, maxAge: Duration) throws(Nfsstat4) {
    // Whatever uses the attributes afterwards renews them if they are not recent.
    let isStrict = object.type == .NF4DIR && object.isVolatile && !export.isOutOfReach
    let now = MonotonicClock.now()
    let since = now - (isStrict ? .zero : maxAge)
    if object.type == .NF4DIR {
      object.state.withLock { $0.pointAt = max($0.pointAt, now - maxAge) }
    }
    guard object.cached(since: since) == nil else { return }
    try export.requireReach()
    guard !object.isBusy else {
      // A reply that is on its way may be older than `since`.
      if since > export.checkTime { object.inode.invalidate() }
      return
    }
    _ = try object.snapshot(since: max(since, export.recently))
  }

  /// Gives an object a new change attribute, because it may have changed unnoticed.
  /// - Returns: whether that is stored. If not, it is reported and tried again.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  package func endVersion(of object: FilerObject) throws(Nfsstat4) -> Bool {
    export.versions.end(try object.snapshot().status)
    object.inode.invalidate()
    return export.versions.save()
  }

  // MARK: Rights

  /// Returns the filer's verdict, without what the export withholds.
  /// - Throws: the errors of `AttributeReading.access`.
  package func rights(to object: FilerObject, for caller: Caller, since: Instant? = nil)
    throws(Nfsstat4) -> Access4
  {
    let granted = try export.accessReplies.rights(
      of: export.user(caller), to: object, since: since)
    let rights = granted.applicable(to: object.type)
    return export.isWritable(for: caller)
      ? rights : rights.subtracting([.MODIFY, .EXTEND, .DELETE, .XAWRITE])
  }

  /// - Throws: the errors of `FileWriting.isOwner`.
  package func isOwner(_ caller: Caller, of object: FilerObject) throws(Nfsstat4) -> Bool {
    let user = try export.user(caller)
    return user.uid == 0 ? true : try isOwner(user, of: object)
  }

  func isOwner(_ user: AuthsysParms, of object: FilerObject) throws(Nfsstat4) -> Bool {
    try attributes(of: object, mask: Bitmap4(attributes: [FATTR4.OWNER])).owner == .id(user.uid)
  }

  // MARK: Setting

  /// See `FileWriting.setAttributes`.
  package func set(
    _ asked: FileAttributes, of object: FilerObject, through file: FilerFile?, for caller: Caller
  ) -> SetAttributesResult {
    do throws(Nfsstat4) {
      let user = try export.writer(caller)
      var new = try settable(asked, type: object.type, in: nil)
      if let masked = asked.modeSetMasked {
        let mode = try object.snapshot(since: MonotonicClock.now()).status.mode
        new.mode = mode & ~masked.maskBits | masked.valueToSet & masked.maskBits
      }
      guard !new.present.isEmpty else {
        return SetAttributesResult(status: .NFS4_OK, set: Bitmap4())
      }
      let open = new.size == nil ? nil : try file?.writing()
      let before = object.summary
      if new.timeAccessSet != nil { export.accessTimes.recordSetting(of: object) }
      var result = SetAttributesResult(status: .NFS4_OK, set: Bitmap4())
      try object.changing(modifies: false) { () throws(Nfsstat4) in
        try namingOwners(in: new) { new throws(Nfsstat4) in
          let (done, found) = export.client.setAttributes(
            new, of: object.remote, through: open, as: user)
          if done.status == .NFS4ERR_BADOWNER { throw done.status }
          result = done
          return ((), found)
        }
      }
      if new.mode != nil || new.acl != nil || new.owner != nil || new.ownerGroup != nil {
        // The filer's clock may not have ticked since the cached ACL and verdicts were read.
        object.state.withLock { $0.snapshot.epoch = Ticket.next() }
        export.observer?.permissionsChanged(of: before, at: export.visibility.lastPath(of: object))
      }
      return SetAttributesResult(status: result.status, set: Self.set(result.set, of: asked))
    } catch {
      return SetAttributesResult(status: error, set: Bitmap4())
    }
  }

  /// Validates the attributes that a request sets, and returns those to send to the filer.
  /// - Parameter directory: the one in which the object is being created, if it is.
  func settable(_ asked: FileAttributes, type: NfsFtype4, in directory: FilerObject?)
    throws(Nfsstat4) -> FileAttributes
  {
    guard asked.present.isSubset(of: supported) else { throw .NFS4ERR_ATTRNOTSUPP }
    let modes = [asked.mode, asked.modeUmask?.mode, asked.modeSetMasked?.maskBits].compactMap { $0 }
    guard asked.present.isSubset(of: FileAttributes.settable), modes.count <= 1,
      modes.allSatisfy({ $0 <= 0o7777 }),
      directory == nil ? asked.modeUmask == nil : asked.modeSetMasked == nil
    else { throw .NFS4ERR_INVAL }
    if let size = asked.size {
      guard type == .NF4REG else { throw type == .NF4DIR ? .NFS4ERR_ISDIR : .NFS4ERR_INVAL }
      guard size <= Int64.max else { throw .NFS4ERR_FBIG }
    }
    for case .clientTime(let time)? in [asked.timeAccessSet, asked.timeModifySet] {
      guard time.nseconds < 1_000_000_000 else { throw .NFS4ERR_INVAL }
    }
    for case let owner? in [asked.owner, asked.ownerGroup] { _ = try owner.numericID() }
    var new = asked
    (new.modeUmask, new.modeSetMasked) = (nil, nil)
    guard let directory else { return new }
    if let mode = asked.modeUmask {
      // An ACL that new entries inherit replaces the umask (RFC 8275 §5).
      let flag = type == .NF4DIR ? ACE4.DIRECTORY_INHERIT_ACE : ACE4.FILE_INHERIT_ACE
      let inherits = try directory.currentACL()?.contains { $0.flag & flag != 0 }
      new.mode = inherits == true ? mode.mode : mode.mode & ~mode.umask
    }
    if new.mode == nil, new.acl == nil, type != .NF4LNK {
      new.mode = type == .NF4DIR ? 0o700 : 0o600
    }
    return new
  }

  /// Runs a change again with `name@domain` if the filer refuses numeric owners (RFC 8881 §5.9).
  func namingOwners<Value>(
    in attributes: FileAttributes, _ change: (FileAttributes) throws(Nfsstat4) -> Value
  ) throws(Nfsstat4) -> Value {
    do throws(Nfsstat4) {
      return try change(attributes)
    } catch {
      guard error == .NFS4ERR_BADOWNER else { throw error }
      var named = attributes
      try export.accounts.nameOwners(in: &named)
      return try change(named)
    }
  }

  /// Returns the attributes that a filer has set, under the names by which the client asked.
  static func set(_ done: Bitmap4, of asked: FileAttributes) -> Bitmap4 {
    let times = Bitmap4(attributes: [FATTR4.TIME_ACCESS_SET, FATTR4.TIME_MODIFY_SET])
    let modes = Bitmap4(attributes: [FATTR4.MODE_UMASK, FATTR4.MODE_SET_MASKED])
    var set = done.intersection(asked.present.union(times))
    if done.contains(bit: FATTR4.MODE) { set = set.union(modes.intersection(asked.present)) }
    // They store the verifier of an exclusive create, so the client must set them again.
    if done.contains(bit: FATTR4.TIME_ACCESS) { set.insert(bit: FATTR4.TIME_ACCESS_SET) }
    if done.contains(bit: FATTR4.TIME_MODIFY) { set.insert(bit: FATTR4.TIME_MODIFY_SET) }
    return set
  }

  // MARK: Extended attributes

  /// - Throws: the errors of `ExtendedAttributeReading.extendedAttribute`.
  package func extendedAttribute(_ name: [UInt8], of object: FilerObject, for caller: Caller)
    throws(Nfsstat4) -> [UInt8]
  {
    try export.contents.extensions().extendedAttribute(
      name, of: object.remote, as: export.user(caller))
  }

  /// A name's cookie is its hash, so that it stays valid when other names come and go.
  /// - Throws: the errors of `ExtendedAttributeReading.listExtendedAttributes`.
  package func listExtendedAttributes(
    of object: FilerObject, after cookie: UInt64, for caller: Caller,
    _ body: (_ name: [UInt8], _ cookie: UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    try export.contents.extensions()
      .listExtendedAttributes(of: object.remote, as: export.user(caller))
      .map { (name: $0, cookie: max(1, stableHash($0) >> 1)) }.filter { $0.cookie > cookie }
      .sorted { $0.cookie < $1.cookie }.allSatisfy { body($0.name, $0.cookie) }
  }

  /// Sets an extended attribute, or removes it if `new` is nil.
  /// - Throws: the errors of `ExtendedAttributeWriting`.
  package func setExtendedAttribute(
    _ name: [UInt8], to new: (value: [UInt8], option: SetxattrOption4)?, of object: FilerObject,
    for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let (user, extensions) = (try export.writer(caller), try export.contents.extensions())
    try object.changing(modifies: false) { () throws(Nfsstat4) in
      if let new {
        try extensions.setExtendedAttribute(
          name, to: new.value, new.option, of: object.remote, as: user)
      } else {
        try extensions.removeExtendedAttribute(name, of: object.remote, as: user)
      }
      return ((), nil)
    }
    return ChangeInfo4(
      atomic: false, before: RemoteChange.transient(), after: RemoteChange.transient())
  }
}

extension FileAttributes {
  /// Takes the attributes that describe a file system from a filer's reply.
  fileprivate mutating func adopt(_ other: FileAttributes) {
    filesAvail = other.filesAvail ?? 0
    filesFree = other.filesFree ?? 0
    filesTotal = other.filesTotal ?? 0
    spaceAvail = other.spaceAvail ?? 0
    spaceFree = other.spaceFree ?? 0
    spaceTotal = other.spaceTotal ?? 0
    maxname = min(other.maxname ?? .max, UInt32(NFS4.nameLimitBytes))
    maxlink = other.maxlink ?? 255
    maxfilesize = min(other.maxfilesize ?? .max, UInt64(Int64.max))
    caseInsensitive = other.caseInsensitive ?? false
    casePreserving = other.casePreserving ?? true
    linkSupport = other.linkSupport ?? true
    symlinkSupport = other.symlinkSupport ?? true
    xattrSupport = other.xattrSupport ?? false
  }
}

extension FilerObject {
  /// The last attributes, as far as they decide whether peers may keep the object.
  var summary: ObjectStatus {
    let status = lastSeen.status
    return ObjectStatus(
      inode: fileid, type: type,
      linkCount: isRemoved ? 0 : status.linkCount,
      size: status.size, changed: Int64(bitPattern: status.fingerprint))
  }
}
