import Coherence
import NFSv4
import VFS

extension MetadataOperations {
  /// PROXY_SYNC. A peer reads and acknowledges the directory log, and takes the leases under which
  /// it replies from directory objects.
  func proxySync(
    _ arguments: PROXY_SYNC4args, _ context: Context
  ) throws(Nfsstat4) -> PROXY_SYNC4resok {
    guard cluster.member(on: context.ticket.connection) != nil else {
      throw .NFS4ERR_PERM
    }
    let clientid = context.clientid
    let address = context.caller.address
    let exports = fileSystem.metadataExports(forPeerAt: address)
    // A peer that may no longer serve any export must still acknowledge the log.
    guard !exports.isEmpty else {
      var reply = directories.sync(arguments, from: clientid, as: nil)
      reply.mountAddress = referrer.mountAddress
      return reply
    }
    // A peer without leases still follows the log and accepts mounts, whose calls it relays.
    let peer = sessions.withTable { $0.client(clientid)?.owner.ownerid }
      .map { DirectoryLog.Peer(owner: $0, address: address) }
    let mayLease = arguments.state == .released ? false : try admitLeases(context)
    let long = sessions.identity.leaseSeconds
    let short = min(long, PROXY_SYNC.shortLeaseSeconds)
    let wanted = Dictionary(grouping: arguments.leases, by: \.export)
    let leases = exports.flatMap { export -> [PROXY_SYNC4resok.Lease] in
      guard mayLease, let regions = wanted[export] else { return [] }
      if fileSystem.hasWriters(export) { return regions.map { .init($0, seconds: short) } }
      // With no writer to delay, one lease may as well cover the whole export.
      return Set(regions.map(\.covering)).map { .init($0, seconds: long) }
    }
    var reply = directories.sync(arguments, from: clientid, as: peer, granting: leases)
    // Grant no lease if the client was dropped meanwhile, because its recovery record is gone.
    if !sessions.withTable({ $0.knows(clientid) }) {
      reply.leaseSeconds = 0
      reply.leases = []
    }
    // Read the exports again, so that the list is at least as recent as the reply's epoch.
    reply.exports = Array(
      fileSystem.metadataExports(forPeerAt: address).prefix(PROXY_SYNC.exportLimit))
    reply.mountAddress = referrer.mountAddress
    return reply
  }

  /// Writes the peer's recovery record, so that a restarted MDS delays changes for this peer.
  /// - Returns: whether the peer may have leases now.
  private func admitLeases(_ context: Context) throws(Nfsstat4) -> Bool {
    do throws(Nfsstat4) {
      // The lease waits until all writers have reclaimed. An object built earlier would describe
      // their files as stable, and after another restart their writes would not wait for this peer.
      try admission.admitDataServer(context.clientid, context)
    } catch {
      if error == .wouldBlock { throw error }
      return false
    }
    return true
  }
}
