import ClusterRPC
import ClusterWire
import Coherence
import NFSClient
import NFSv4
import NIOCore
import PeerCache
import Support
import Synchronization

/// Requests missing grants from the MDS with PROXY_OPEN. READs that need the same grant share one
/// request.
package final class GrantBroker: Sendable {
  /// A grant, or the status with which the READ fails. The status is always one that the Linux
  /// client handles well, by dropping the layout and reading from the MDS.
  typealias Outcome = Result<Grant, Nfsstat4>

  /// The maximum number of READs that wait for one grant. Further READs fail.
  static let waiterLimit = 4096

  private struct Waiter {
    let completion: @Sendable (Outcome) -> Void
  }

  private let store: GrantStore
  private let client: MetadataClient
  private let counters: PeerCounters
  private let geometry: BlockGeometry
  private let keyLimit: Int
  private let asking = Mutex<[GrantKey: [Waiter]]>([:])

  /// - Parameter keyLimit: the maximum number of concurrent grant requests; further ones fail. It
  ///   must not exceed the queue limit of `client`, which also sends other requests.
  package init(
    store: GrantStore, client: MetadataClient, counters: PeerCounters, geometry: BlockGeometry,
    keyLimit: Int = MetadataClient.waitingLimit
  ) {
    self.store = store
    self.client = client
    self.counters = counters
    self.geometry = geometry
    self.keyLimit = keyLimit
  }

  /// Returns the grant that the MDS signed into the key's filehandle, if it is valid for a READ
  /// from this address.
  func signedGrant(
    for key: GrantKey, from address: HostAddress, over transport: TransportSecurity, now: Instant
  ) -> Grant? {
    guard let secret = client.state.withLock({ $0.grantSecret }) else { return nil }
    let grant = store.insertSigned(
      key, from: address, over: transport, geometry: geometry, now: now,
      isAuthentic: secret.isCode)
    if grant != nil { counters.signedGrants.wrappingAdd(1, ordering: .relaxed) }
    return grant
  }

  /// Requests a grant, or joins the request that is already in flight for `key`.
  /// - Parameters:
  ///   - arguments: the PROXY_OPEN arguments, evaluated only if a request is sent.
  ///   - completion: called exactly once, on any thread, possibly before this method returns.
  func acquire(
    _ key: GrantKey, asking arguments: @autoclosure () -> PROXY_OPEN4args,
    completion: @escaping @Sendable (Outcome) -> Void
  ) {
    guard store.lease.isValid(now: MonotonicClock.now()) else {
      return completion(.failure(.NFS4ERR_PNFS_NO_LAYOUT))
    }
    let isFirst = asking.withLock { asking -> Bool? in
      if let waiters = asking[key] {
        guard waiters.count < Self.waiterLimit else { return nil }
        asking[key]?.append(Waiter(completion: completion))
        return false
      }
      guard asking.count < keyLimit else { return nil }
      asking[key] = [Waiter(completion: completion)]
      return true
    }
    switch isFirst {
    case nil: completion(.failure(.NFS4ERR_PNFS_NO_LAYOUT))
    case .some(false): return
    case .some(true): ask(key, arguments())
    }
  }

  private func ask(_ key: GrantKey, _ arguments: PROXY_OPEN4args) {
    let mark = store.mark()
    counters.proxyOpens.wrappingAdd(1, ordering: .relaxed)
    let sentAt = MonotonicClock.now()
    let request = ClientSession.Request(isRepeatable: true) { builder in
      builder.append(PROXY_OPEN.self, arguments)
    } completion: { reply in
      let result = reply.decode { results throws(CompoundError) in
        try results.next(PROXY_OPEN.self)
      }
      let outcome = self.outcome(result, key, sentAt: sentAt, mark: mark)
      let waiters = self.asking.withLock { $0.removeValue(forKey: key) ?? [] }
      for waiter in waiters { waiter.completion(outcome) }
    }
    client.session.submit(request)
  }

  private func outcome(
    _ result: Result<PROXY_OPEN4resok, ClientError>, _ key: GrantKey, sentAt: Instant,
    mark: UInt64
  ) -> Outcome {
    switch result {
    case .success(let resok):
      var file = BlockFile(
        handle: resok.fh, change: resok.change, size: resok.size, geometry: geometry)
      file.isRemote = resok.lease != .max
      let grant = store.insert(
        key, file: file, clientid: resok.clientid, proxyStateid: resok.proxyStateid.other,
        expires: sentAt + .seconds(Int64(resok.lease)), since: mark)
      guard let grant else { return .failure(.NFS4ERR_PNFS_NO_LAYOUT) }
      return .success(grant)
    case .failure(.status(let status, operation: _)):
      // A reader without permission gets NFS4ERR_ACCESS. NFS4ERR_PERM instead means that the MDS no
      // longer knows this data server, at least on this connection.
      if status == .NFS4ERR_NOTSUPP || status == .NFS4ERR_PERM { client.registrationDoubted() }
      return .failure(Self.readStatus(for: status))
    case .failure: return .failure(.NFS4ERR_PNFS_NO_LAYOUT)
    }
  }

  /// Maps a PROXY_OPEN error to the status of the client's READ. The Linux client sleeps for 15
  /// seconds after NFS4ERR_DELAY. After NFS4ERR_BAD_STATEID and similar errors, it keeps the layout
  /// and sends every subsequent READ twice.
  static func readStatus(for status: Nfsstat4) -> Nfsstat4 {
    switch status {
    case .NFS4ERR_ACCESS: .NFS4ERR_ACCESS
    case .NFS4ERR_STALE: .NFS4ERR_STALE
    case .NFS4ERR_BADHANDLE: .NFS4ERR_BADHANDLE
    default: .NFS4ERR_PNFS_NO_LAYOUT
    }
  }
}

extension GrantBroker {
  var tableSizes: [TableSize] {
    [TableSize("grant_requests", asking.withLock { $0.count })]
  }
}
