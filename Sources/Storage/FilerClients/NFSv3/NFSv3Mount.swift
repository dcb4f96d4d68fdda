import Dispatch
import Exports
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import XDR

/// What the calls at the start have found out about an exported directory.
struct NFSv3Mount: Sendable {
  /// The largest transfer. Filers gain little beyond it, and a reply must fit in one RPC record.
  private static let transferLimitBytes = 1 << 20
  static let superuser = AuthsysParms(machinename: Array(localHostName.utf8), uid: 0, gid: 0)

  private(set) var facts: FilerFacts
  /// The attributes of the root's file system that do not change, with its `fsid` if it is known.
  private(set) var limits = FileAttributes()
  /// The port under which rpcbind must know NFS, if it may describe another server on that host.
  private var doubtfulPort: Int?
  var readBytes: Int { Self.transferBytes(limits.maxread) }
  var writeBytes: Int { Self.transferBytes(limits.maxwrite) }

  private static func transferBytes(_ limit: UInt64?) -> Int {
    max(512, min(Int(clamping: limit ?? 0), transferLimitBytes))
  }

  init(over link: NFSv3Link) throws(StorageError) {
    let (options, environment) = (link.options, link.environment)
    let deadline = NFSv3Link.deadline(in: environment.setupLimit)
    var service = NFSv3Program.nfs
    do {
      try link.call(NFSv3Request(.nfs, 0), .once(deadline)) { _ in }
      let remote = link.latest?.remoteAddress
      let host = NFSv3Host(filer: remote?.ipAddress ?? "", options, environment)
      service = .mount
      let (root, sharesPort) = try Self.mount(at: host, nfsPort: remote?.port, until: deadline)
      if sharesPort { try Self.checkPath(of: root, at: host, port: remote?.port, until: deadline) }
      service = .nfs
      facts = FilerFacts(version: .v3, root: root, hasACLs: false)
      let requests = Self.limitRequests(root, as: Self.superuser)
      try Self.addLimits(link.send(requests, .once(deadline)), to: &limits)
      facts.hasACLs = try Self.hasACLs(root, link, until: deadline)
      doubtfulPort = sharesPort ? remote?.port : nil
    } catch {
      throw error as? StorageError ?? Self.explain(error, of: service, options.address)
    }
  }

  /// Calls MNT (RFC 1813 §5.2.1). UMNT never follows, because it would also remove the filer's
  /// record of a mount by this host's kernel.
  /// - Returns: the root's handle, and whether MOUNT is served on the port of NFS.
  private static func mount(at host: NFSv3Host, nfsPort: Int?, until deadline: DispatchTime) throws
    -> (NfsFh4, Bool)
  {
    let filer = host.options.address
    let request = NFSv3Request(.mount, 1, as: superuser) { $0.opaque(filer.path.utf8) }
    func decode(_ reply: inout XDRDecoder) throws -> NfsFh4 {
      try reply.nfsstat3()
      let root = try reply.nfsFh3()
      let flavors = try reply.array(limit: 64) { reply throws(XDRError) in try reply.uint32() }
      guard flavors.isEmpty || flavors.contains(where: { $0 <= AuthFlavor.sys }) else {
        throw StorageError(
          "\(filer) is exported only with Kerberos, which the MDS does not use with a filer; "
            + "export it with sec=sys to the MDS's address")
      }
      return root
    }
    // With a configured port, rpcbind may describe another server on the same host.
    let ports = filer.port == nil ? [nil, nfsPort] : [nfsPort, nil]
    var failure = NFSv3Link.Failure.refused(.progUnavail)
    for port in ports {
      do {
        return (try host.call(request, port: port, until: deadline, decode), port != nil)
      } catch let error as NFSv3Link.Failure {
        if case .refused(.authError) = error { throw error }
        if port == nil { failure = error }
      }
    }
    throw failure
  }

  /// Refuses a server that mounts its root for every path, as rclone 1.73 does. The export would
  /// show more than the administrator has named.
  private static func checkPath(
    of root: NfsFh4, at host: NFSv3Host, port: Int?, until deadline: DispatchTime
  ) throws(StorageError) {
    let filer = host.options.address
    guard filer.path != "/" else { return }
    let request = NFSv3Request(.mount, 1, as: superuser) { $0.opaque("/".utf8) }
    let top = try? host.call(request, port: port, until: deadline) { reply in
      try reply.nfsstat3()
      return try reply.nfsFh3()
    }
    guard top == root else { return }
    throw StorageError(
      "the filer mounts its root in place of \(filer); let it serve only that directory, and "
        + "use the path /")
  }

  static func limitRequests(_ object: NfsFh4, as user: AuthsysParms) -> [NFSv3Request] {
    [NFSv3Request(.FSINFO, object, as: user), NFSv3Request(.PATHCONF, object, as: user)]
  }

  /// Decodes the replies to `limitRequests`.
  static func addLimits(
    _ replies: [Result<ByteBuffer, NFSv3Link.Failure>], to limits: inout FileAttributes
  ) throws {
    var reply = XDRDecoder(try replies[0].get())
    try reply.nfsstat3()
    limits.fsid = try reply.postOpAttr()?.fsid
    limits.maxread = UInt64(try reply.uint32())
    _ = try reply.fixedOpaque(8)
    limits.maxwrite = UInt64(try reply.uint32())
    _ = try reply.fixedOpaque(12)
    limits.maxfilesize = try reply.uint64()
    limits.timeDelta = try reply.nfstime3()
    let properties = try reply.uint32()
    limits.linkSupport = properties & 1 != 0
    limits.symlinkSupport = properties & 2 != 0
    // A filer may lack PATHCONF, or refuse it to a squashed root.
    if case .failure(.refused) = replies[1] { return }
    reply = XDRDecoder(try replies[1].get())
    guard try reply.uint32() == 0 else { return }
    try reply.postOpAttr()
    limits.maxlink = try reply.uint32()
    limits.maxname = try reply.uint32()
    _ = try reply.fixedOpaque(8)
    limits.caseInsensitive = try reply.bool()
    limits.casePreserving = try reply.bool()
  }

  /// - Throws: if the filer is slow or away, which proves nothing.
  private static func hasACLs(_ root: NfsFh4, _ link: NFSv3Link, until deadline: DispatchTime)
    throws -> Bool
  {
    for _ in 0..<2 {
      do {
        return try link.call(NFSv3ACL.get(root, as: superuser), .once(deadline)) {
          try $0.nfsstat3()
          try $0.postOpAttr()
          return try NFSv3ACL.aces(from: &$0, isDirectory: true) != nil
        }
      } catch Nfsstat4.NFS4ERR_DELAY {
        throw Nfsstat4.NFS4ERR_DELAY
      } catch NFSv3Link.Failure.unreachable {
        try link.call(NFSv3Request(.nfs, 0), .once(deadline)) { _ in }
      } catch {
        return [.NFS4ERR_ACCESS, .NFS4ERR_PERM].contains(error as? Nfsstat4)
      }
    }
    // rclone 1.73 sends PROG_MISMATCH without its versions, which ends the connection.
    link.options.logger.notice(
      "GETACL ends the connection to a filer, so the export has no ACLs",
      metadata: ["filer": "\(link.options.address)"])
    return false
  }

  /// Calls the services that locks need.
  func obstacleToLocks(over link: NFSv3Link) -> LockObstacle? {
    let (options, environment) = (link.options, link.environment)
    let host = NFSv3Host(filer: link.latest?.remoteAddress?.ipAddress ?? "", options, environment)
    let (start, deadline) = (MonotonicClock.now(), NFSv3Link.deadline(in: environment.setupLimit))
    func responds(_ program: NFSv3Program, at host: NFSv3Host) -> Bool {
      (try? host.call(NFSv3Request(program, 0), until: deadline) { _ in }) != nil
    }
    let reason: String
    if doubtfulPort != nil && doubtfulPort != (try? host.port(of: .nfs, until: deadline))
      || !responds(.nlm, at: host)
    {
      reason =
        "the filer's lock manager (NLM version 4 over TCP) does not reply; enable it, let the MDS "
        + "reach its port and rpcbind's, or use NFSv4.1"
    } else if !responds(.nsm, at: NFSv3Host(options, environment)) {
      reason =
        "rpc.statd does not run on the MDS's host; start it (systemctl start rpc-statd), or use "
        + "NFSv4.1"
    } else {
      return nil
    }
    return LockObstacle(
      reason: reason, isSilence: MonotonicClock.now() - start >= environment.probeLimit)
  }

  private static func explain(_ error: any Error, of service: NFSv3Program, _ filer: FilerAddress)
    -> StorageError
  {
    switch error {
    case NFSv3Link.Failure.unreachable(let reason):
      StorageError(
        "cannot reach the \(service.name) service of \(filer): \(reason); check that the filer "
          + "runs, and that no firewall blocks that service or rpcbind", .outage)
    case Nfsstat4.NFS4ERR_DELAY:
      StorageError("\(filer) is busy or still starting; try again later", .outage)
    case NFSv3Link.Failure.refused(.progUnavail) where service == .mount:
      StorageError("\(filer) offers no MOUNT service over TCP; start its mountd", .outage)
    case NFSv3Link.Failure.refused(.progUnavail), NFSv3Link.Failure.refused(.progMismatch):
      StorageError("\(filer) does not offer NFSv3; enable it, or set another 'filer_version'")
    case Nfsstat4.NFS4ERR_NOENT, Nfsstat4.NFS4ERR_NOTDIR:
      StorageError(
        "the filer has no directory \(filer); see 'showmount -e \(filer.host)'", .missingDirectory)
    case NFSv3Link.Failure.refused(.authError), Nfsstat4.NFS4ERR_ACCESS, Nfsstat4.NFS4ERR_PERM:
      StorageError(
        "the filer does not export \(filer) to this host; "
          + (ReservedPort.explanation ?? "check the path, and add the MDS's address to the export")
          + "; \(FilerOptions.securityAdvice)")
    default:
      StorageError(
        "the \(service.name) service of \(filer) has failed (\(error)); check the filer's log, or "
          + "set another 'filer_version'")
    }
  }
}
