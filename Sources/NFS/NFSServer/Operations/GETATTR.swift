import NFSSessions
import NFSv4
import XDR

extension MetadataOperations {
  /// Runs GETATTR. An event loop does not read ACLs, because only the inode is sure to be cached.
  func performGetattr(
    _ run: inout CompoundRun, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    if !context.mayBlock {
      var decoder = run.decoder
      if let mask = try? Bitmap4(from: &decoder), mask.contains(bit: FATTR4.ACL) {
        throw OperationFailure(.wouldBlock)
      }
    }
    let omitsChange =
      precedesReturnOfLostDelegation(run, context) || admission.holdsUnverifiedDelegation(context)
    var rest = run.decoder
    let isLast = run.isLastOperation
    try run.runEncoding(GETATTR.self, &encoder) { a, e throws(Nfsstat4) in
      do throws(Nfsstat4) {
        try getattr(a, omitsChange: omitsChange, &context, &e)
      } catch {
        // A file can vanish from a filer while it is open. Linux would not repeat its CLOSE.
        guard error == .NFS4ERR_STALE, !isLast, (try? Bitmap4(from: &rest)) != nil,
          rest.nextUInt32 == NfsOpnum4.OP_CLOSE.rawValue
        else { throw error }
        Fattr4().encode(to: &e)
      }
    }
  }

  /// GETATTR (RFC 8881 §18.7).
  func getattr(
    _ arguments: GETATTR4args, omitsChange: Bool, _ context: inout Context,
    _ encoder: inout XDREncoder
  ) throws(Nfsstat4) {
    let object = try context.object()
    guard arguments.attrRequest.intersection(FileAttributes.writeOnly).isEmpty else {
      throw .NFS4ERR_INVAL
    }
    var mask = arguments.attrRequest.intersection(context.attributes)
    if context.hasWrongFlavor { mask = mask.intersection(ServerAttributes.anyFlavor) }
    if context.isAbsent {
      guard mask.contains(bit: FATTR4.FS_LOCATIONS) else { throw .NFS4ERR_MOVED }
      mask = mask.intersection(Referral.attributes)
    }
    if context.mayBlock, !context.hasUncommittedWrite { try revalidate(object, context) }
    var attributes = try attributeProvider.reportableAttributes(of: object, mask: mask, &context)
    if let referral = context.referral, mask.contains(bit: FATTR4.FS_LOCATIONS) {
      let server = cluster.localAddress(of: context.ticket.connection)
      attributes.fsLocations = referral.locations(server: server)
      if context.isAbsent { counters.referrals.add(1, ordering: .relaxed) }
    }
    if mask.contains(bit: FATTR4.MDSTHRESHOLD), context.isOpenedToRead {
      attributes.mdsthreshold = [attributeProvider.threshold(of: object, attributes, &context)]
    }
    if omitsChange { attributes.change = nil }
    attributes.encode(mask: mask, to: &encoder)
  }

  /// Whether the GETATTR that is about to run is followed by the DELEGRETURN of a delegation that
  /// no longer exists, as after a restart of the server.
  ///
  /// Linux takes the change attribute in that reply for the version that it has cached, even though
  /// the DELEGRETURN fails. If the file changed meanwhile, the client would keep the old contents
  /// indefinitely. The delegated version is no longer known, so the reply omits the attribute.
  func precedesReturnOfLostDelegation(_ run: CompoundRun, _ context: Context) -> Bool {
    guard !run.isLastOperation else { return false }
    var decoder = run.decoder
    guard (try? Bitmap4(from: &decoder)) != nil,
      (try? decoder.uint32()) == NfsOpnum4.OP_DELEGRETURN.rawValue,
      let arguments = try? DELEGRETURN4args(from: &decoder),
      let stateid = try? context.resolve(arguments.delegStateid)
    else { return false }
    let clientid = context.clientid
    return withState { $0.test(stateid, clientid: clientid) } != .NFS4_OK
  }
}
