import ClusterWire
import NFSv4
import NIOPosix
import ONCRPC
import PeerCache
import PeerDirectories
import RPC
import Support
import VFS

/// Fills the directory cache. It loads directory objects, and asks the MDS whether a user may read
/// them and whether they are still current.
package final class DirectoryLoader: Sendable {
  private let lease: DirectoryLease
  private let reader: ObjectReader
  private let counters: MountCounters
  private let threads: NIOThreadPool

  /// - Parameter threads: for decoding directory objects.
  init(lease: DirectoryLease, reader: ObjectReader, counters: MountCounters, threads: NIOThreadPool)
  {
    self.lease = lease
    self.reader = reader
    self.counters = counters
    self.threads = threads
  }

  /// Asks the MDS for the rights of a call's user, and records the reply. Call it on the call's
  /// event loop.
  /// - Parameter completion: called with false if the MDS is not reachable.
  func ask(_ question: ADMIT1args, for call: Call, completion: @escaping @Sendable (Bool) -> Void) {
    ask(question, for: call.context.caller, as: call.request.cred, on: call.relay) {
      completion($0 != nil)
    }
  }

  private func ask(
    _ question: ADMIT1args, for caller: Caller, as credential: OpaqueAuth, on relay: Relay?,
    completion: @escaping @Sendable (ADMIT1res?) -> Void
  ) {
    guard let relay, relay.isConnected else { return completion(nil) }
    let epoch = lease.withCache { $0.epoch }
    _ = relay.send([question.xdr], to: .ADMIT, as: credential) { [lease] result in
      guard let response = try? result.get(), let verdict = try? ADMIT1res(xdr: response.results)
      else { return completion(nil) }
      let sentAt = response.sentAt
      let now = MonotonicClock.now()
      lease.withCache {
        $0.record(verdict, to: question, for: caller, epoch: epoch, sentAt: sentAt, now: now)
      }
      completion(verdict)
    }
  }

  /// Asks the MDS to check a remote directory, and records the reply. Call it on the relay's event
  /// loop.
  /// - Parameter completion: called with whether the object is current.
  func revalidate(
    _ name: ObjectName, since: Instant, on relay: Relay?,
    completion: @escaping @Sendable (Bool) -> Void
  ) {
    guard let relay, relay.isConnected else { return completion(false) }
    let sentAt = MonotonicClock.now()
    let arguments = REVALIDATE1args(name, maxAge: sentAt - since)
    _ = relay.send([arguments.xdr], to: .REVALIDATE, as: .none) { [lease] result in
      let age = try? REVALIDATE1res(xdr: result.get().results).ageMilliseconds
      if let age {
        lease.withCache { $0.recordCheck(of: name, sentAt: sentAt, age: .milliseconds(age)) }
      }
      completion(age != nil)
    }
  }

  /// Sends the requests that calls are likely to need soon. Call it on the relay's event loop.
  func lookAhead(on relay: Relay, after loaded: ObjectName? = nil) {
    @Sendable func proceed(after name: ObjectName) {
      relay.connection.eventLoop.execute { self.lookAhead(on: relay, after: name) }
    }
    for request in lease.withView({ $0.takeLookahead(after: loaded) }) {
      switch request {
      case .check(let name, let since): revalidate(name, since: since, on: relay) { _ in }
      case .load(let name): load(name, isDemand: false) { proceed(after: name) }
      case .admit(let name, let id, let caller):
        let question = ADMIT1args(
          object: name.directory, directory: name.directory, permissionClass: id)
        ask(question, for: caller, as: caller.credential, on: relay) { [self] verdict in
          guard verdict?.admission == .granted else { return proceed(after: name) }
          load(name, isDemand: false) { proceed(after: name) }
        }
      }
    }
  }

  /// Loads a directory object into the cache, or records that it is not available.
  /// - Parameter completion: called on any thread.
  func load(_ name: ObjectName, isDemand: Bool = true, completion: @escaping @Sendable () -> Void) {
    reader.loadWhole(reader.directory(name), isDemand: isDemand) { [self] body in
      threads.submit { [self] _ in
        defer { completion() }
        // Another call may have waited for the same object.
        guard case .missing(name) = lookup(name.directory, part: name.part) else { return }
        let directory = body.flatMap { try? DirectoryObject(xdr: $0) }
          .flatMap { Directory($0, named: name) }
        if let directory {
          counters.directories.add(1, ordering: .relaxed)
          reader.recordClass(directory.file.permissions, of: reader.directory(name))
        }
        lease.insert(directory, named: name)
        guard isDemand, name.part == 0 else { return }
        lease.withCache { $0.demand.charge(directory?.totalEntryCount, to: name.directory) }
      }
    }
  }

  private func lookup(_ directory: NfsFh4, part: UInt32) -> DirectoryCache.Lookup {
    lease.withCache { $0.directory(directory, part: part, now: MonotonicClock.now()) }
  }

  /// Loads all parts of a directory ahead of their first use. Not every directory has any.
  /// - Parameter file: the filehandle of an entry, at whose part to stop.
  /// - Returns: that entry, if a part lists it.
  package func warm(_ directory: NfsFh4, until file: NfsFh4?) async -> ListedFile? {
    await lease.catchUp()
    var part = UInt32(0)
    var lastPart = 0
    while part <= lastPart, !Task.isCancelled {
      // If the directory has changed meanwhile, its new head comes first.
      for _ in 0..<2 {
        guard case .missing(let name) = lookup(directory, part: part) else { break }
        await withCheckedContinuation { done in
          load(name, isDemand: !reader.distance.isAnyFar) { done.resume() }
        }
      }
      guard case .found(let object) = lookup(directory, part: part) else { return nil }
      if let entry = file.flatMap({ object.byHandle[$0] }) { return entry }
      lastPart += object.pages.count + DirectoryObject.shardCount(pageCount: object.pages.count)
      part += 1
    }
    return nil
  }
}
