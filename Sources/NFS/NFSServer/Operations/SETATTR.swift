import NFSSessions
import NFSState
import NFSv4
import XDR

extension MetadataOperations {
  /// The reply lists the attributes that were set, whatever the status (RFC 8881 §18.30.2).
  func performSetattr(
    _ run: inout CompoundRun, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    var attrsset = Bitmap4()
    do throws(OperationFailure) {
      try run.run(SETATTR.self, &encoder) { a throws(Nfsstat4) in
        try setattr(a, &context, attrsset: &attrsset)
      }
    } catch {
      guard !attrsset.isEmpty else { throw error }
      var refusal = XDREncoder()
      SETATTR.encodeRefusal(attrsset: attrsset, to: &refusal)
      throw OperationFailure(error.status, refusal: refusal.finishContiguous())
    }
  }

  /// SETATTR (RFC 8881 §18.30).
  ///
  /// The stateid is checked as for WRITE if the size is set, and must be a delegation's if
  /// `time_deleg_access` is set. It is ignored otherwise.
  /// - Parameter attrsset: receives the attributes that were set, even if the operation fails.
  func setattr(
    _ arguments: SETATTR4args, _ context: inout Context, attrsset: inout Bitmap4
  ) throws(Nfsstat4) -> SETATTR4resok {
    let object = try context.object()
    if arguments.objAttributes.attrmask == Self.delegatedAccessTime,
      context.attributes.contains(bit: FATTR4.TIME_DELEG_ACCESS)
    {
      try acknowledgeAccessTime(arguments, of: object, context)
      attrsset = Self.delegatedAccessTime
      return SETATTR4resok(attrsset: attrsset)
    }
    guard !context.hasWrongFlavor else { throw .NFS4ERR_WRONGSEC }
    guard context.mayBlock else { throw .wouldBlock }
    let attributes = try attributeProvider.decodeSettable(
      arguments.objAttributes, on: object, context)
    // The umask attribute is valid only at creation (RFC 8275 §3).
    guard attributes.modeUmask == nil else { throw .NFS4ERR_INVAL }
    guard attributes.mode == nil || attributes.modeSetMasked == nil else { throw .NFS4ERR_INVAL }
    guard !arguments.objAttributes.attrmask.isEmpty else {
      guard arguments.objAttributes.attrVals.readableBytes == 0 else { throw .NFS4ERR_BADXDR }
      return SETATTR4resok(attrsset: attrsset)
    }
    var file: FileSystem.OpenFile?
    if attributes.size != nil {
      let stateid = try context.resolve(arguments.stateid)
      try barrier.beginWriting(object, under: stateid, &context)
      file = try resizable(object, stateid, context)
    }
    let mask = arguments.objAttributes.attrmask
    let isOpen = file != nil
    let changed = try barrier.beginChange(of: [object], &context) { context throws(Nfsstat4) in
      try permissions.checkSetAttributes(mask, of: object, isOpen: isOpen, context)
    }
    defer { barrier.endChange(of: changed) }
    // Check share reservations again, as WRITE does.
    if attributes.size != nil {
      _ = try resizable(object, try context.resolve(arguments.stateid), context)
    }
    let change = capabilities.writing.setAttributes(
      attributes, of: object, through: file, for: context.caller)
    attrsset = change.set
    guard change.status == .NFS4_OK else { throw change.status }
    return SETATTR4resok(attrsset: attrsset)
  }

  private static var delegatedAccessTime: Bitmap4 {
    var mask = Bitmap4()
    mask.insert(bit: FATTR4.TIME_DELEG_ACCESS)
    return mask
  }

  /// Accepts the access time that the holder of a delegation reports (RFC 9754 §5), also on a
  /// read-only export.
  ///
  /// The time is not stored, because utimensat(2) would change the ctime and so invalidate every
  /// cached copy of the file. The export's `atime` option decides how reads are recorded.
  private func acknowledgeAccessTime(
    _ arguments: SETATTR4args, of object: FileSystem.Object, _ context: Context
  ) throws(Nfsstat4) {
    guard (try? FileAttributes(decoding: arguments.objAttributes)) != nil else {
      throw .NFS4ERR_BADXDR
    }
    let file = object.handle
    let clientid = context.clientid
    let stateid = try context.resolve(arguments.stateid)
    _ = try withState { state throws(Nfsstat4) in
      try state.delegations.find(stateid, clientid: clientid, file: file, in: state.index)
    }
  }

  /// Returns the open file that authorizes setting the size; nil if the caller's permissions
  /// decide.
  private func resizable(
    _ object: FileSystem.Object, _ stateid: Stateid4, _ context: Context
  ) throws(Nfsstat4) -> FileSystem.OpenFile? {
    guard object.type == .NF4REG else { throw .NFS4ERR_INVAL }
    let use = try permissions.checkStateid(of: object, stateid, OPEN4.SHARE_ACCESS_WRITE, context)
    if case .open(let openFile, let opener) = use,
      try permissions.isOpener(opener, of: openFile, object, .write, context)
    {
      return try permissions.lockedFile(for: openFile, of: object.handle, stateid, context)
    }
    return nil
  }
}
