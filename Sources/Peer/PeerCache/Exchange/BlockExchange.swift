import Availability
import BlockCache
import BlockStore
import ClusterNode
import ClusterRPC
import ClusterWire
import Logging
import NIOCore
import NIOPosix
import ONCRPC
import Placement
import Support
import Swarm
import Synchronization

/// Downloads blocks from other peers and the MDS, and uploads them to other peers. This is the I/O
/// shell around `Exchange`, which makes all decisions.
///
///     fetch ─▶ Exchange ─▶ directives ─▶ LOCATE, FETCH … on links to members
///                 ▲                          │ replies: authenticated, verified, cached
///                 └──────────────────────────┘
///     calls from members ─▶ Exchange ─▶ directives ─▶ replies, blocks from RAM or disk
///
/// A received block is accepted only if its SHA-256 digest is in a manifest that the MDS signed.
package final class BlockExchange: Sendable {
  struct State: Sendable {
    var exchange: Exchange
    /// The policy that overrides the configuration file, if any.
    var policy: Policy?
    /// When the next tick is due, if one is scheduled.
    var tickAt: Instant?
    var holdings: Holdings
  }

  static let locateTimeout = TimeAmount.seconds(4)
  /// The ID of the link to the MDS, which differs from every member ID.
  package static let originLink = BlockLinks.originLink
  /// The maximum cluster size at which every peer requests the availability of each new member.
  static let eagerLimit = 64

  let state: TableLock<State>
  let loads = BlockLoads()
  let pending = PendingCalls()
  let handoffs = TableLock(Handoffs())
  private let currentVerifier = TableLock<BlockVerifier?>(nil)
  /// Verifies block signatures. It is nil before the first registration.
  var verifier: BlockVerifier? { currentVerifier.withLock { $0 } }
  package let links: BlockLinks
  package let gate: UploadGate
  package let store: BlockStore
  package let memory: BlockMemory
  package let held: HeldBlocks
  let rates = Mutex(RateMeter())
  let backlog = Mutex(ClientBacklog())
  package let requester: BlockRequester
  package let reads = ReadLog()
  package let distance: StorageDistance
  /// The settings from the configuration file, without any policy override.
  let fileSettings: Exchange.Settings
  let threads: NIOThreadPool
  let counters: PeerCounters
  package let geometry: BlockGeometry
  let logger: Logger
  let onVersionGone: @Sendable (BlockFile) -> Void
  package let control: ControlLoop
  /// A copy of `Exchange.windowBytes` that READs can use without the lock.
  let windowBytes = Atomic<Int>(0)

  /// - Parameters:
  ///   - local: this member.
  ///   - links: the links to other members. `originLink` must have the address of the MDS.
  ///   - onVersionGone: called when the MDS reports that a file has changed or been removed.
  package init(
    local: Neighbor, links: BlockLinks, geometry: BlockGeometry, egressBytesPerSecond: Int?,
    policy: Policy,
    store: BlockStore, memory: BlockMemory, threads: NIOThreadPool, control: ControlLoop,
    counters: PeerCounters, logger: Logger, onVersionGone: @escaping @Sendable (BlockFile) -> Void
  ) {
    var settings = Exchange.Settings()
    settings.uploads.bytesPerSecond = egressBytesPerSecond.map(Double.init)
    policy.apply(to: &settings)
    fileSettings = settings
    state = TableLock(
      State(
        exchange: Exchange(
          local: local, availability: AvailabilityView(local: local.id), settings: settings),
        holdings: Holdings(generation: .random(in: 1...(.max)))))
    self.links = links
    distance = links.distance
    gate = UploadGate(links: links, logger: logger)
    requester = BlockRequester(
      links: links, store: store, threads: threads, baseBytes: geometry.baseBytes)
    self.geometry = geometry
    self.store = store
    self.memory = memory
    self.threads = threads
    self.control = control
    self.counters = counters
    self.logger = logger
    self.onVersionGone = onVersionGone
    held = HeldBlocks(state: state, store: store, memory: memory, gate: gate, threads: threads)
    windowBytes.store(state.withLock { $0.exchange.windowBytes }, ordering: .relaxed)
  }

  /// Sets the MDS's public key for block signatures, which arrives with the registration.
  package func setSigningKey(_ publicKey: [UInt8]) {
    currentVerifier.withLock { $0 = BlockVerifier(publicKey: publicKey) }
  }

  // MARK: Fetching

  /// Fetches blocks of a file and finishes their entries in `loads`, which the caller must own.
  func fetch(_ keys: [BlockKey], of file: BlockFile) {
    guard !keys.isEmpty else { return }
    var cached: [BlockKey] = []
    step { state, now in
      var demanded: [UInt32] = []
      var others: [UInt32] = []
      for key in keys {
        // The block may have been fetched for another peer since the caller checked the cache.
        if state.holdings.contains(key) {
          cached.append(key)
          continue
        }
        // A reader that joins after this step calls `promote`.
        loads.beginFetch(key, now: now)
        if loads.isDemand(key) { demanded.append(key.index) } else { others.append(key.index) }
      }
      func want(_ indices: [UInt32], isDemand: Bool) -> [ExchangeDirective] {
        if indices.isEmpty { return [] }
        return state.exchange.want(indices, of: file, isDemand: isDemand, now: now)
      }
      return want(demanded, isDemand: true) + want(others, isDemand: false)
    }
    for key in cached {
      threads.submit { _ in
        if let plain = self.held.decompressed(key) {
          self.held.keepInMemory(plain, for: key)
          return self.loads.finish(key, .success(LoadedBlock(bytes: plain, source: .disk)))
        }
        self.state.withLock { _ = $0.holdings.remove(key) }
        self.fetch([key], of: file)
      }
    }
  }

  /// Records that a reader is now waiting for a prefetched block, which starts its time limit.
  func promote(_ key: BlockKey, of file: BlockFile) {
    step { state, now in
      // The block may have just arrived.
      guard loads.isFetching(key) else { return [] }
      return state.exchange.want([key.index], of: file, isDemand: true, now: now)
    }
  }

  // MARK: Time

  /// Calls `body` with the lock held and executes its directives. Ticks continue for as long as the
  /// exchange has pending work, which includes deferred requests and replies.
  func step(_ body: (inout State, _ now: Instant) -> [ExchangeDirective]) {
    let now = MonotonicClock.now()
    let (directives, due) = state.withLock { state -> ([ExchangeDirective], Instant?) in
      let directives = body(&state, now)
      guard let due = state.exchange.nextDeadline(now: now),
        state.tickAt.map({ due < $0 }) ?? true
      else { return (directives, nil) }
      state.tickAt = due
      return (directives, due)
    }
    apply(directives)
    guard let due else { return }
    control.recordActivity()
    let delay = max(.zero, due - now) * control.stretch
    control.loop.scheduleTask(in: TimeAmount(delay)) { self.tick(due, expectedAt: now + delay) }
  }

  private func tick(_ due: Instant, expectedAt: Instant) {
    step { state, now in
      // An earlier tick may have replaced this one.
      guard state.tickAt == due else { return [] }
      state.tickAt = nil
      state.exchange.slack = control.slack
      for member in state.exchange.awaitedMembers {
        guard let heard = links.lastHeard(from: member) else { continue }
        let age = Duration(NIODeadline.now() - heard.at)
        state.exchange.heard(from: member, at: now - age, byteCount: heard.byteCount)
      }
      let window = min(state.exchange.windowBytes, memory.budget.windowBytes)
      windowBytes.store(window, ordering: .relaxed)
      return state.exchange.tick(now: now, lateness: now - expectedAt)
    }
  }

  /// Keeps connections to likely parents open, ready for a burst of reads. Call it periodically.
  package func maintainLinks() {
    let likely = state.withLock { state -> [MemberID] in
      // Blocks cannot be verified before the first registration, so no links are needed yet.
      guard verifier != nil else { return [] }
      return [Self.originLink] + state.exchange.neighborhood.likelyParents()
    }
    links.keepOpen(to: likely)
  }

  /// Discards the state of files that are no longer being read. Call it about once a second.
  package func expire(now: Instant) {
    gate.expire(now: now)
    requester.expire(now: now)
    held.undelivered.withLock { $0.expire(now: now) }
    memory.shed()
    BufferPool.releaseIfIdle()
    state.withLock { $0.exchange.expire(now: now) }
    verifier?.expire(now: now)
  }

  /// Sets whether the peer is draining. A draining peer is not assigned as a source.
  package func setDraining(_ isDraining: Bool) {
    state.withLock { $0.exchange.isDraining = isDraining }
  }

  /// Closes all links and fails all pending fetches.
  package func stop() {
    links.close()
    for key in loads.keys { fail(key, .unavailable) }
  }
}
