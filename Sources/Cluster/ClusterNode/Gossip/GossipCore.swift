import ClusterRPC
import GossipCipher
import Logging
import Membership
import NIOCore
import Support

/// The state of a ``GossipNode``, confined to its event loop.
final class GossipCore {
  /// The delay before a failed socket is reopened.
  private static var reopenDelay: TimeAmount { .seconds(1) }
  /// The maximum time spent announcing that this member leaves.
  private static var leaveLimit: TimeAmount { .seconds(2) }
  /// How often the shared snapshot is refreshed for values that change without an event, such as
  /// round-trip times. The interval grows by this much for every 100 members.
  private static var refreshInterval: Duration { .seconds(5) }
  /// The minimum interval between updates of the list of members that UDP cannot reach.
  private static var pathsPublishInterval: Duration { .milliseconds(500) }

  /// The socket's receive buffer size, enough for several seconds in which the process gets no CPU
  /// time.
  static var receiveBytes: Int { 1 << 20 }

  private let address: SocketAddress
  private let eventLoop: any EventLoop
  private let shared: GossipSnapshot
  private let logger: Logger
  private let onEvent: @Sendable (GossipEvent) -> Void
  private let control: ControlLoop
  /// The last value of ``now``, when it was read, and the slowdown in effect since then.
  private var clock = (now: Instant.zero, at: ContinuousClock.now, stretch: 1.0)
  private var random = SystemRandomNumberGenerator()
  private var swim: Swim
  private var cipher: DatagramCipher
  private var statistics = GossipStatistics()
  private let tunnel: (any GossipTunnel)?
  private var paths: GossipPaths
  /// TCP destinations by gossip address. Those of dead members stay until they are evicted, because
  /// dead members are contacted again after a partition.
  private var routes: BoundedCache<GossipEndpoint, GossipRoute>

  private var socket: UDPSocket?
  private var channel: (any Channel)?
  private var isClosed = false
  private var leaving: EventLoopPromise<Void>?
  private var timer: Scheduled<Void>?
  private var timerAt: Instant?
  private var refreshedAt: Instant = .zero
  private var pathsPublishedAt: Instant = .zero

  /// - Parameter address: the address to bind if the socket has to be reopened.
  init(
    record: MemberRecord, cipher: DatagramCipher, settings: SwimSettings, address: SocketAddress,
    control: ControlLoop, tunnel: (any GossipTunnel)?, shared: GossipSnapshot, logger: Logger,
    onEvent: @escaping @Sendable (GossipEvent) -> Void
  ) {
    self.address = address
    self.control = control
    eventLoop = control.loop
    self.shared = shared
    self.logger = logger
    self.onEvent = onEvent
    self.cipher = cipher
    self.tunnel = tunnel
    paths = GossipPaths(settings: settings)
    routes = BoundedCache(capacity: settings.memberLimit)
    swim = Swim(record: record, settings: settings, now: .zero, random: &random)
    shared.state.withLock { $0.record = record }
  }

  /// A monotonic clock that slows down while the host is short of CPU time, so that all intervals
  /// and timeouts of gossip grow together.
  private var now: Instant {
    let time = ContinuousClock.now
    clock = (clock.now + (time - clock.at) / clock.stretch, time, control.stretch)
    return clock.now
  }

  // MARK: The socket

  /// Starts sending and receiving on a socket.
  func open(_ socket: UDPSocket) -> EventLoopFuture<Void> {
    eventLoop.assertInEventLoop()
    do {
      return try GossipReceiver.open(socket, on: eventLoop).assumeIsolated()
        .flatMapThrowing { channel in
          guard !self.isClosed else { return channel.close(promise: nil) }
          self.socket = socket
          self.channel = channel
          try channel.pipeline.syncOperations.handler(type: GossipReceiver.self).core = self
          self.schedule()
        }.nonisolated()
    } catch {
      return eventLoop.makeFailedFuture(error)
    }
  }

  func channelClosed() {
    channel = nil
    socket = nil
    guard !isClosed else { return }
    logger.warning("the gossip socket failed and will be opened again")
    reopenLater()
  }

  private func reopenLater() {
    eventLoop.assumeIsolated().scheduleTask(in: Self.reopenDelay) { self.reopen() }
  }

  private func reopen() {
    guard !isClosed, channel == nil else { return }
    do {
      let socket = try UDPSocket(address, receiveBytes: Self.receiveBytes)
      open(socket).assumeIsolated().whenComplete {
        if case .failure(let error) = $0 { self.reopenFailed(error) }
      }
      statistics.socketsReopened += 1
    } catch {
      reopenFailed(error)
    }
  }

  private func reopenFailed(_ error: any Error) {
    logger.debug("cannot reopen the gossip socket", metadata: ["error": "\(error)"])
    if !isClosed { reopenLater() }
  }

  func received(_ buffer: ByteBuffer, from address: SocketAddress) {
    statistics.datagramsIn += 1
    statistics.bytesIn += UInt64(buffer.readableBytes)
    guard !isClosed, let source = GossipEndpoint(address) else { return }
    process(Array(buffer.readableBytesView), from: source, arrivedBy: .udp)
  }

  private func process(
    _ datagram: [UInt8], from source: GossipEndpoint, arrivedBy transport: GossipPaths.Transport
  ) {
    let now = now
    switch cipher.open(datagram, from: source, now: now, random: &random) {
    case .opened(let payload):
      paths.received(payload, from: source)
      apply(swim.receive(payload, from: source, now: now, random: &random))
    case .send(let reply, let target):
      // An echo proves that UDP works only if its reply never takes another transport.
      transmit(reply, to: target, by: transport)
    case .echoed(let target):
      paths.echoReturned(from: target, now: now)
    case .refused:
      break
    }
  }

  private func write(_ datagram: [UInt8], to target: GossipEndpoint) {
    guard let socket, let address = target.socketAddress(isIPv6Socket: socket.isIPv6),
      socket.send(datagram, to: address)
    else {
      statistics.datagramsDropped += 1
      return
    }
    statistics.datagramsOut += 1
    statistics.bytesOut += UInt64(datagram.count)
  }

  // MARK: TCP fallback

  func setRoute(_ route: GossipRoute, for endpoint: GossipEndpoint) {
    if tunnel != nil { routes[endpoint] = route }
  }

  func receivedOverTCP(_ datagram: [UInt8], from source: GossipEndpoint, route: GossipRoute) {
    guard !isClosed else { return }
    statistics.tcpDatagramsIn += 1
    setRoute(route, for: source)
    paths.arrivedOverTCP(from: source, now: now)
    process(datagram, from: source, arrivedBy: .tcp)
    apply([])
  }

  /// The record of the live member that has a gossip address.
  private func member(at endpoint: GossipEndpoint) -> MemberRecord? {
    guard let route = routes[endpoint], let record = swim.member(route.member)?.record
    else { return nil }
    return record.gossip == endpoint ? record : nil
  }

  private func send(_ payload: [UInt8], to target: GossipEndpoint, isRetry: Bool = false) {
    guard let datagram = cipher.encrypt(payload, to: target) else { return }
    guard routes.use(target) != nil else { return write(datagram, to: target) }
    let now = now
    let prefersTCP = member(at: target)?.flags.contains(.prefersTCP) ?? false
    let transport = paths.transport(to: target, targetPrefersTCP: prefersTCP, now: now)
    if !isRetry { paths.sent(payload, to: target, by: transport, now: now) }
    transmit(datagram, to: target, by: transport)
  }

  private func transmit(
    _ datagram: [UInt8], to target: GossipEndpoint, by transport: GossipPaths.Transport
  ) {
    if transport != .tcp { write(datagram, to: target) }
    guard transport != .udp, let tunnel, let route = routes.use(target) else { return }
    if !datagram.isEmpty { statistics.tcpDatagramsOut += 1 }
    let (core, eventLoop) = (NIOLoopBound(self, eventLoop: eventLoop), eventLoop)
    tunnel.send(datagram, from: swim.record, to: route) { succeeded in
      eventLoop.execute { core.value.paths.tcpFinished(target, succeeded: succeeded) }
    }
  }

  private func performPathActions() {
    for action in paths.takeActions() {
      switch action {
      case .retry(let payload, let target): send(payload, to: target, isRetry: true)
      case .echo(let target):
        if let request = cipher.echoRequest(to: target) { write(request, to: target) }
      case .checkTCP(let target): transmit([], to: target, by: .tcp)
      }
    }
  }

  private func tickPaths(_ now: Instant) {
    paths.tick(now: now) { member(at: $0) != nil }
    performPathActions()
    if paths.prefersTCP != swim.record.flags.contains(.prefersTCP) { update(record: swim.record) }
    guard now - pathsPublishedAt >= Self.pathsPublishInterval else { return }
    pathsPublishedAt = now
    let blocked = paths.blocked.compactMap { member(at: $0) }
    shared.state.withLock { $0.membersWithoutUDP = blocked }
  }

  // MARK: Calls

  func join(_ seeds: [GossipEndpoint]) {
    call { $0.join(seeds, now: $1, random: &$2) }
  }

  func broadcast(_ payload: [UInt8]) {
    call { $0.broadcast(payload, now: $1, random: &$2) }
  }

  func update(load: MemberLoad, summary: [UInt8]?) {
    swim.setSummary(summary)
    call { $0.update(load: load, now: $1, random: &$2) }
  }

  func update(record: MemberRecord) {
    var record = record
    record.flags.remove(.prefersTCP)
    if paths.prefersTCP { record.flags.insert(.prefersTCP) }
    call { $0.update(record: record, now: $1, random: &$2) }
  }

  func rotate(keys: [[UInt8]]) throws {
    try cipher.rotate(keys: keys)
    logger.debug("gossip keys replaced", metadata: ["count": "\(keys.count)"])
  }

  func exclude(_ members: Set<MemberID>) {
    call { swim, now, _ in swim.exclude(members, now: now) }
  }

  func leave(_ promise: EventLoopPromise<Void>) {
    guard !isClosed, leaving == nil else { return promise.succeed() }
    leaving = promise
    eventLoop.assumeIsolated().scheduleTask(in: Self.leaveLimit) { self.finishLeaving() }
    call { $0.leave(now: $1, random: &$2) }
  }

  private func finishLeaving() {
    guard let promise = leaving else { return }
    leaving = nil
    close().cascade(to: promise)
  }

  func close() -> EventLoopFuture<Void> {
    isClosed = true
    shared.state.withLock { $0.isClosed = true }
    timer?.cancel()
    leaving?.succeed()
    leaving = nil
    guard let channel else { return eventLoop.makeSucceededVoidFuture() }
    self.channel = nil
    socket = nil
    logger.notice("gossip stopped")
    return channel.close()
  }

  private func call(
    _ body: (inout Swim, Instant, inout SystemRandomNumberGenerator) -> [SwimDirective]
  ) {
    guard !isClosed else { return }
    apply(body(&swim, now, &random))
    publish()
  }

  private func apply(_ directives: [SwimDirective]) {
    for directive in directives {
      switch directive {
      case .send(let payload, let target): send(payload, to: target)
      case .joined(let record): publishEvent(.joined(record), record.id)
      case .updated(let record): publishEvent(.updated(record), record.id)
      case .suspected(let id): publishEvent(.suspected(id), id)
      case .failed(let id, let boot): publishEvent(.failed(id, boot: boot), id)
      case .left(let id, let boot): publishEvent(.left(id, boot: boot), id)
      case .load(let id, let load): publishEvent(.load(id, load), id)
      case .delivered(let payload, let id): onEvent(.delivered(payload, from: id))
      case .conflict(let one, let other):
        logger.warning(
          "two processes are using the same member ID",
          metadata: ["id": "\(one.id)", "one": "\(one.gossip)", "other": "\(other.gossip)"])
        onEvent(.conflict(one, other))
      }
    }
    performPathActions()
    schedule()
    if swim.hasLeft { finishLeaving() }
  }

  /// Updates the shared snapshot first, so that the event's handler sees the change.
  private func publishEvent(_ event: GossipEvent, _ id: MemberID) {
    let member = swim.member(id)
    let previous = shared.state.withLock { state in
      defer { state.members[id] = member }
      return state.members[id]
    }
    switch event {
    case .joined(let record), .updated(let record):
      setRoute(GossipRoute(member: id, service: record.service), for: record.gossip)
    case .failed, .left: if let previous { paths.forget(previous.record.gossip) }
    default: break
    }
    // A member that failed or left is no longer in the table.
    let name = (member ?? previous)?.record.name ?? ""
    switch event {
    case .joined(let record):
      logger.notice(
        "member joined",
        metadata: ["id": "\(id)", "name": "\(name)", "gossip": "\(record.gossip)"])
    case .failed: logger.notice("member failed", metadata: ["id": "\(id)", "name": "\(name)"])
    case .left: logger.notice("member left", metadata: ["id": "\(id)", "name": "\(name)"])
    case .suspected: logger.debug("member suspected", metadata: ["id": "\(id)"])
    default: break
    }
    onEvent(event)
  }

  // MARK: Time

  /// Keeps a single timer scheduled for the next deadline.
  private func schedule() {
    guard !isClosed else { return }
    let due = min(swim.nextDeadline, paths.nextDeadline ?? swim.nextDeadline)
    // An earlier timer would cost a wake-up for the timeout of every successful probe.
    guard timerAt != due else { return }
    timer?.cancel()
    timerAt = due
    let delay = max(.zero, due - now) * clock.stretch
    timer = eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(delay)) { self.fire() }
  }

  private func fire() {
    timer = nil
    timerAt = nil
    guard !isClosed else { return }
    let now = now
    if swim.nextDeadline <= now {
      apply(swim.tick(now: now, random: &random))
      if now - refreshedAt >= Self.refreshInterval * (1 + swim.memberCount / 100) { refresh(now) }
    }
    if !isClosed { tickPaths(now) }
    publish()
    schedule()
  }

  private func refresh(_ now: Instant) {
    refreshedAt = now
    let members = Dictionary(swim.members.map { ($0.record.id, $0) }, uniquingKeysWith: { $1 })
    shared.state.withLock { $0.members = members }
  }

  func publish() {
    statistics.cipher = cipher.statistics
    statistics.swim = swim.statistics
    statistics.tableSizes = swim.tableSizes + cipher.tableSizes
    let statistics = statistics
    let record = swim.record
    let health = swim.localHealth
    let pathCount = paths.count
    let routeCount = routes.count
    shared.state.withLock {
      $0.pathCount = pathCount
      $0.routeCount = routeCount
      $0.statistics = statistics
      $0.record = record
      $0.localHealth = health
    }
  }
}
