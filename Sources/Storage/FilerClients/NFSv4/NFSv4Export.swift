import Dispatch
import Exports
import NFSClient
import NFSv4
import ONCRPC
import RPC

/// The first contact with a filer: a session in the newest version, and the exported directory. It
/// succeeds only once the filer refuses the previous leaders.
struct NFSv4Export {
  /// FH4_VOLATILE_ANY. A handle that expires only with a migration or a rename is then stale, as
  /// on a direct mount.
  private static let expiresAnyTime: UInt32 = 2
  private static let wanted = Bitmap4(attributes: [
    FATTR4.SUPPORTED_ATTRS, FATTR4.TYPE, FATTR4.FH_EXPIRE_TYPE, FATTR4.LEASE_TIME,
    FATTR4.ACLSUPPORT, FATTR4.MAXREAD, FATTR4.MAXWRITE, FATTR4.SUPPATTR_EXCLCREAT,
    FATTR4.XATTR_SUPPORT,
  ])

  let table: NFSv4StateTable
  let handle: NfsFh4
  let attributes: FileAttributes

  /// - Parameter name: the owner of the client ID.
  init(_ options: FilerOptions, name: String, until deadline: DispatchTime) throws(StorageError) {
    table = try Self.connect(options, name: name, until: deadline)
    do {
      (handle, attributes) = try Self.walk(in: table.session, until: deadline)
    } catch {
      table.session.shutDown(keepsState: error.isOutage)
      throw error.error
    }
    table.session.setLease(seconds: attributes.leaseTime)
    do {
      try options.fence?.excludePredecessors(of: table.session, until: deadline)
    } catch {
      table.session.shutDown(keepsState: false)
      throw error
    }
  }

  /// - Parameter minorversion: nil for the configured one, or else the newest that works.
  static func connect(
    _ options: FilerOptions, name: String, minorversion: UInt32? = nil, until end: DispatchTime
  )
    throws(StorageError) -> NFSv4StateTable
  {
    let minorversion = minorversion ?? (options.address.version == .v41 ? 1 : 2)
    // A new verifier makes the filer drop the opens and delegations that it has under the name.
    let owner = ClientOwner4(verifier: .random(in: 0...(.max)), ownerid: Array(name.utf8))
    let table = NFSv4StateTable(NFSv4Session(options, owner: owner, minorversion: minorversion))
    do {
      try table.session.start(until: end)
      return table
    } catch {
      table.session.shutDown(keepsState: true)
      let filer = "the filer \(options.address)"
      switch error {
      case ClientError.status(.NFS4ERR_MINOR_VERS_MISMATCH, _)
      where minorversion == 2 && options.address.version == nil:
        return try connect(options, name: name, minorversion: 1, until: end)
      case ClientError.status(.NFS4ERR_MINOR_VERS_MISMATCH, _),
        ClientError.status(.NFS4ERR_OP_ILLEGAL, _), RPCCallError.refused(.progMismatch),
        RPCCallError.refused(.progUnavail):
        throw StorageError(
          "\(filer) does not offer NFSv4.\(minorversion); enable it there, or set another "
            + "'filer_version'")
      case RPCCallError.refused(.authError), ClientError.status(.NFS4ERR_WRONGSEC, _),
        ClientError.status(.NFS4ERR_ACCESS, _), ClientError.status(.NFS4ERR_PERM, _):
        throw StorageError("\(filer) refuses the MDS (\(error)); \(admission)")
      case ClientError.status(.NFS4ERR_DELAY, _), ClientError.status(.NFS4ERR_GRACE, _):
        throw StorageError("\(filer) is busy or is starting; try again", .outage)
      case ClientError.status, ClientError.malformed, ClientError.unusable, RPCCallError.refused:
        throw StorageError(
          "\(filer) cannot be used with NFSv4.\(minorversion): \(error); set another "
            + "'filer_version'")
      case is StateStoreError:
        throw StorageError("cannot store a session at \(filer): \(error)", .outage)
      case is HandshakeFailure:
        throw StorageError("TLS to \(filer) has failed: \(error); check both certificates", .outage)
      default:
        throw StorageError(
          "\(filer) does not reply (\(error.connectionReason)); check its address, its NFS "
            + "service and any firewall",
          .outage)
      }
    }
  }

  private static var admission: String {
    "export the directory to the MDS's address; \(FilerOptions.securityAdvice)"
      + (ReservedPort.explanation.map { "; \($0)" } ?? "")
  }

  private struct Failure: Error {
    let error: StorageError
    let isOutage: Bool

    init(_ text: String, _ cause: StorageError.Cause = .other) {
      error = StorageError(text, cause)
      isOutage = cause == .outage
    }
  }

  private static func walk(in session: NFSv4Session, until deadline: DispatchTime) throws(Failure)
    -> (NfsFh4, FileAttributes)
  {
    let address = session.options.address
    var names = address.path.split(separator: "/").filter { $0 != "." }[...]
    var start = NFSv4Operation(PUTROOTFH.self, Void4())
    let mask = wanted.intersection(FATTR4.all(in: session.minorversion))
    while true {
      let steps = names.prefix(min(Int(session.view.limits.maxoperations) - 4, 4))
      names = names.dropFirst(steps.count)
      let lookups = steps.map { NFSv4Operation(LOOKUP.self, .init(objname: Array($0.utf8))) }
      let job = NFSv4Job(
        [start] + lookups + [.handle] + (names.isEmpty ? [.get(mask)] : []),
        as: NFSv4Session.machine)
      let reply = session.call(.query, until: deadline) { _ in job }
      if reply.status == .NFS4ERR_ACCESS, reply.values.count == steps.count + 2,
        !reply.needsOtherSecurity
      {
        throw Failure("the filer does not show \(address); \(FilerOptions.attributesAdvice)")
      }
      guard reply.status == .NFS4_OK,
        let handle = try? reply.result(GETFH.self, at: steps.count + 1).object.detached()
      else { throw failure(reply, at: address) }
      start = .put(handle)
      guard names.isEmpty else { continue }
      guard
        let attributes = try? FileAttributes(
          decoding: reply.result(GETATTR.self, at: steps.count + 2).objAttributes)
      else { throw failure(NFSv4Reply(status: .NFS4ERR_IO), at: address) }
      guard attributes.type == .NF4DIR else {
        throw failure(NFSv4Reply(status: .NFS4ERR_NOTDIR), at: address)
      }
      guard (attributes.fhExpireType ?? 0) & expiresAnyTime == 0 else {
        throw Failure(
          "the filehandles of \(address) can expire at any time, and the MDS needs persistent "
            + "ones; configure those there, or set 'filer_version: 3'")
      }
      return (handle, attributes)
    }
  }

  private static func failure(_ reply: NFSv4Reply, at address: FilerAddress) -> Failure {
    switch reply.status {
    case .NFS4ERR_DELAY:
      Failure("the filer \(address) is busy or does not reply; try again", .outage)
    case .NFS4ERR_NOENT, .NFS4ERR_STALE:
      Failure(
        "\(address) does not exist in NFSv4, or is not exported to the MDS; check the path and the "
          + "filer's exports", .missingDirectory)
    case .NFS4ERR_NOTDIR, .NFS4ERR_SYMLINK:
      Failure(
        "\(address) is not a directory, or its path has a symbolic link; use the real path",
        .missingDirectory)
    case .NFS4ERR_MOVED:
      Failure("\(address) is a referral; use the server and the path that it refers to")
    case .NFS4ERR_ACCESS where reply.needsOtherSecurity:
      Failure("\(address) requires Kerberos or TLS; \(admission)")
    case .NFS4ERR_ACCESS, .NFS4ERR_PERM:
      Failure("the MDS may not look up \(address); make its parents searchable, and \(admission)")
    default: Failure("cannot look up \(address): \(reply.status); set another 'filer_version'")
    }
  }
}
