import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization
import VFS

/// Forwards NFS calls from this peer's clients to the MDS, with the client's user and address.
///
/// Its methods block. While the MDS is unreachable they throw NFS4ERR_DELAY, so that the client
/// waits as it would on a hard mount of the MDS.
final class CallForwarder: Sendable {
  private let client: MetadataClient
  private let session: ClientSession
  private let lease: DirectoryLease
  private let counters: MountCounters
  /// The addresses of this host from which clients have connected.
  private let localAddresses = TableLock(BoundedCache<HostAddress, Bool>(capacity: 64))

  init(client: MetadataClient, counters: MountCounters) {
    (self.client, self.counters) = (client, counters)
    (session, lease) = (client.session, client.directories)
  }

  /// Records that an address belongs to this host.
  func recordLocal(_ address: HostAddress) { localAddresses.withLock { $0[address] = true } }

  /// Whether an address is known to belong to this host.
  func isLocal(_ address: HostAddress) -> Bool {
    address.scope == .host || localAddresses.withLock { $0[address] != nil }
  }

  var isConnected: Bool { session.connection != nil }

  /// Returns the PROXY_AS arguments that make the MDS run a COMPOUND on behalf of `caller`.
  func proxyArguments(for caller: Caller) -> PROXY_AS4args {
    PROXY_AS4args(
      address: isLocal(caller.address) ? .unknown : caller.address,
      isPrivileged: caller.isPrivileged,
      transport: caller.transport)
  }

  /// Asks the MDS whether an address is on this node. Unlike the other methods, it does not block.
  /// - Parameter completion: receives nil if the MDS is unreachable or the request fails.
  func isOnNode(_ address: HostAddress, completion: @escaping @Sendable (Bool?) -> Void) {
    guard isConnected, !lease.isStalled, !client.isRegistering else { return completion(nil) }
    counters.forwarded.add(1, ordering: .relaxed)
    let arguments = PROXY_AS4args(address: address, isPrivileged: false)
    let request = ClientSession.Request(isRepeatable: true) { builder in
      builder.append(PROXY_AS.self, arguments)
    } completion: { reply in
      let result = Self.decode(reply) { results throws(CompoundError) in
        try results.next(PROXY_AS.self)
      }
      switch result {
      case .success: completion(true)
      case .failure(let status): completion(status == .NFS4ERR_ACCESS ? false : nil)
      }
    }
    session.submit(request)
  }

  /// Runs one operation on an object.
  func call<Op: NfsOperation & SendableMetatype>(
    _ operation: Op.Type, _ arguments: Op.Arguments, on handle: NfsFh4, for caller: Caller
  ) throws(Nfsstat4) -> Op.Resok {
    try call(on: handle, for: caller) { builder in
      builder.append(Op.self, arguments)
    } read: { results throws(CompoundError) in
      try results.next(Op.self)
    }
  }

  /// Runs operations on an object, or on the pseudo root if `handle` is nil.
  /// - Parameter announcement: a PROXY_SYNC to send first, in the same COMPOUND.
  func call<Value: Sendable>(
    on handle: NfsFh4?, for caller: Caller, after announcement: PROXY_SYNC4args? = nil,
    _ build: @escaping @Sendable (inout CompoundBuilder) -> Void,
    read: @escaping @Sendable (inout CompoundResults) throws(CompoundError) -> Value
  ) throws(Nfsstat4) -> Value {
    try requireWorkerThread()
    let proxy = proxyArguments(for: caller)
    // The MDS may need the registration to know that another address is on this node.
    guard proxy.address == .unknown || !client.isRegistering else { throw .NFS4ERR_DELAY }
    return try send(as: caller.principal.credential) { builder in
      if let announcement { builder.append(PROXY_SYNC.self, announcement) }
      builder.append(PROXY_AS.self, proxy)
      if let handle {
        builder.append(PUTFH.self, PUTFH4args(object: handle))
      } else {
        builder.append(PUTROOTFH.self, Void4())
      }
      build(&builder)
    } read: { results throws(CompoundError) in
      if announcement != nil { _ = try results.next(PROXY_SYNC.self) }
      _ = try results.next(PROXY_AS.self)
      _ = handle == nil ? try results.next(PUTROOTFH.self) : try results.next(PUTFH.self)
      return try read(&results)
    }
  }

  /// Returns the change attribute that an open file has at the MDS; nil if the file is gone.
  /// - Parameter announces: whether to report the file first, so that it stays readable if it is
  ///   removed.
  func change(of handle: NfsFh4, for caller: Caller, announces: Bool) throws(Nfsstat4) -> Changeid4?
  {
    try requireWorkerThread()
    let (arguments, now) = (
      announces ? lease.announcement(of: [handle]) : nil, MonotonicClock.now()
    )
    do throws(Nfsstat4) {
      let reply = try call(on: handle, for: caller, after: arguments) { builder in
        let change = Bitmap4(attributes: [FATTR4.CHANGE])
        builder.append(GETATTR.self, GETATTR4args(attrRequest: change))
      } read: { results throws(CompoundError) in
        try results.next(GETATTR.self).objAttributes
      }
      lease.openFiles.markAnnounced(arguments?.open ?? [], at: now)
      return (try? FileAttributes(decoding: reply))?.change
    } catch {
      guard error == .NFS4ERR_STALE else { throw error }
      return nil
    }
  }

  private func send<Value: Sendable>(
    as credential: OpaqueAuth, _ build: @escaping @Sendable (inout CompoundBuilder) -> Void,
    read: @escaping @Sendable (inout CompoundResults) throws(CompoundError) -> Value
  ) throws(Nfsstat4) -> Value {
    try requireWorkerThread()
    // Fail fast while the MDS is unreachable, to keep worker threads free for cached files.
    guard isConnected, !lease.isStalled else { throw .NFS4ERR_DELAY }
    counters.forwarded.add(1, ordering: .relaxed)
    let result: Result<Value, Nfsstat4> = try waitFor { completion in
      session.submit(
        ClientSession.Request(credential: credential, isRepeatable: true, build: build) {
          completion(Self.decode($0, read))
        })
    }
    return try result.get()
  }

  /// Decodes a reply. Transport errors, decoding errors and NFS4ERR_GRACE become NFS4ERR_DELAY.
  static func decode<Value>(
    _ reply: Result<CompoundResults, ClientError>,
    _ read: (inout CompoundResults) throws(CompoundError) -> Value
  ) -> Result<Value, Nfsstat4> {
    guard case .success(var results) = reply else { return .failure(.NFS4ERR_DELAY) }
    do throws(CompoundError) {
      return .success(try read(&results))
    } catch {
      guard case .status(let status, _) = error, status != .NFS4ERR_GRACE else {
        return .failure(.NFS4ERR_DELAY)
      }
      return .failure(status)
    }
  }
}

extension RPCPrincipal {
  /// A credential that stands for this principal.
  var credential: OpaqueAuth {
    guard case .sys(let uid, let gid, let gids) = self else { return .none }
    return AuthsysParms(uid: uid, gid: gid, gids: gids).credential
  }
}
