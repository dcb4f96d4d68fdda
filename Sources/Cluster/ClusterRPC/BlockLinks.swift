import ClusterWire
import GossipCipher
import Logging
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization
import XDR

/// The reason a call to a member failed.
public enum LinkError: Error, Hashable, Sendable {
  /// No connection could be established, or the connection broke.
  case unreachable
  /// No reply arrived in time.
  case timedOut
  /// The member rejected the call.
  case refused
  /// Too many calls are already queued for the connection.
  case tooManyCalls
}

/// The pool of outgoing connections to other members. Connections are opened on first use,
/// authenticated, and closed when idle.
///
/// Each member gets one connection for blocks and one for control calls. On a low-bandwidth link a
/// small reply queued behind a few blocks takes seconds, which would make a busy member look dead.
/// On a fast link, blocks are striped over further connections, because TLS uses only one thread
/// for each.
///
/// `keepOpen` opens connections in advance for a burst of reads. Of a member's addresses, they use
/// the first at which it presents its certificate.
public final class BlockLinks: Sendable {
  /// The maximum unsent bytes that the kernel may buffer per connection. The kernel asks for more
  /// data when one block is left, so a busy node has one block's transfer time before its link goes
  /// idle. More urgent data cannot overtake these bytes. Bytes in flight do not count, so the value
  /// does not limit the TCP window on a fast or long link.
  public static let unsentBytes = 512 << 10
  /// The maximum number of replies to one call.
  public static let replyLimit = 32
  /// The pseudo member ID of the link to the MDS's configured address. No real member has it.
  public static let originLink = MemberID(.max)
  /// The maximum number of calls queued while a connection is being established.
  static let waitingLimit = 4096
  /// The maximum number of connections. Beyond it, the least recently used is closed once its calls
  /// have ended.
  static let linkLimit = 256
  /// The maximum number of connections for the blocks of one member.
  private static let stripeLimit = 32
  /// The time without a call after which a connection is closed. Gossip over TCP contacts another
  /// member every second, so this also limits its connections to a few dozen.
  static let idleLimit = TimeAmount.seconds(20)
  /// The maximum timeout of a call.
  public static let timeoutLimit = TimeAmount.seconds(30)
  /// The time between tests of the connections that are kept open, which take turns. A longer time
  /// notices a new firewall rule later.
  static let testInterval = TimeAmount.seconds(7)
  /// Maximum number of failing members that one call of `retryFailing` connects to.
  static let retryLimit = 8
  static let connectTimeout = TimeAmount.milliseconds(1500)
  /// The connect timeout if the member has another address. It must end well before a reader gives
  /// up on the member and turns to the MDS.
  static let alternativeTimeout = TimeAmount.milliseconds(300)
  /// How long a connection must receive nothing to be considered dead, because the member is
  /// unresponsive or this host's address changed.
  public static let silenceLimit = TimeAmount.seconds(3)

  public typealias Completion = @Sendable (Result<ByteBuffer, LinkError>) -> Void

  private struct Waiting: Sendable {
    var procedure: BlockProtocol.Procedure
    var body: ByteBuffer
    var credential = OpaqueAuth.none
    var replyCount = 1
    var timeout: TimeAmount
    var completion: @Sendable (Int, Result<ByteBuffer, LinkError>) -> Void

    func fail(_ error: LinkError) {
      for offset in 0..<replyCount { completion(offset, .failure(error)) }
    }
  }

  /// The kind of traffic that a connection carries.
  private enum Lane: Hashable, Sendable {
    case control
    /// FETCH and CANCEL. A CANCEL that overtakes its FETCH on another stripe wastes one block.
    case blocks(stripe: Int)
    /// A connection for gossip datagrams, used only while UDP is blocked.
    case gossip

    static let kept: [Lane] = [.control, .blocks(stripe: 0)]

    init(_ procedure: BlockProtocol.Procedure, stripe: Int) {
      switch procedure {
      case .FETCH, .CANCEL: self = .blocks(stripe: stripe)
      case .GOSSIP: self = .gossip
      default: self = .control
      }
    }
  }

  private struct Name: Hashable, Sendable {
    var member: MemberID
    var lane: Lane
  }

  private enum LinkState: Sendable {
    case connecting([Waiting])
    case open(RPCConnection)
  }

  private struct Link: Sendable {
    var state: LinkState
    var lastUse: NIODeadline
    /// Distinguishes a link from a later one to the same member.
    var generation: UInt64
    /// Nil while it is connecting.
    var address: HostPort?
    /// The index in `loops` of a link for blocks.
    var loop: Int?
    /// Used only in a member's first link for blocks.
    var stripes = StripeCount()

    var isOpen: Bool { if case .open = state { true } else { false } }
  }

  private struct State: Sendable {
    var links: [Name: Link] = [:]
    var nextGeneration: UInt64 = 1
    var isClosed = false
    var failures = LinkFailures()
    /// The links that `keepOpen` exempts from expiry, and when it last tested one.
    var kept: Set<Name> = []
    var testedAt = NIODeadline.now()
  }

  /// The next step of a call.
  private enum Next {
    case send(RPCConnection)
    case connect(UInt64, loop: Int?)
    case wait
    case refuse
  }

  public let local: MemberID
  /// This member's certificates.
  public let security: any ConnectionSecurity
  /// How far the MDS and its filers are from this member.
  public let distance = StorageDistance()
  private let loops: [any EventLoop]
  /// The number of stripes that can run in parallel. Half of the processors are left for the other
  /// stages of a read; without a free one, a further stripe only costs context switches.
  private let stripeCount: Int
  private let lanes: [Lane]
  private let control: ControlLoop
  private let recordBytes: Int
  private let silenceLimit: TimeAmount
  private let logger: Logger
  private let routes = Mutex<[MemberID: MemberRoute]>([:])
  private let state = TableLock(State())
  private let currentVersion = Atomic(BlockProtocol.versions.lowerBound)

  /// - Parameters:
  ///   - local: this member's ID.
  ///   - control: runs the connections that carry no blocks, and extends the timeouts.
  ///   - recordBytes: the maximum size of a reply.
  ///   - silenceLimit: a connection is closed if a call times out and nothing has been received for
  ///     this long.
  public init(
    local: MemberID, security: any ConnectionSecurity, group: any EventLoopGroup,
    control: ControlLoop? = nil, recordBytes: Int = 2 << 20,
    silenceLimit: TimeAmount = BlockLinks.silenceLimit, logger: Logger
  ) {
    self.local = local
    self.security = security
    loops = Array(group.makeIterator())
    stripeCount = min(Self.stripeLimit, (loops.count + 1) / 2)
    lanes = [.control, .gossip] + (0..<stripeCount).map(Lane.blocks)
    self.control = control ?? ControlLoop(group.next())
    self.recordBytes = recordBytes
    self.silenceLimit = silenceLimit
    self.logger = logger
  }

  /// The version of the protocol that all members speak, according to the MDS. It is lowered as
  /// soon as a member refuses it. A value that this build does not speak is ignored.
  public var version: UInt32 {
    get { currentVersion.load(ordering: .relaxed) }
    set {
      if BlockProtocol.versions.contains(newValue) {
        currentVersion.store(newValue, ordering: .relaxed)
      }
    }
  }

  /// Sets a member's address, or removes it if `address` is nil.
  public func setAddress(_ member: MemberID, _ address: (host: String, port: Int)?) {
    setAddresses(member, address.map { [HostPort(host: $0.host, port: $0.port)] } ?? [])
  }

  /// Sets a member's addresses in the order of preference, or removes them.
  public func setAddresses(_ member: MemberID, _ addresses: [HostPort]) {
    routes.withLock { routes in
      guard routes[member]?.addresses != addresses else { return }
      routes[member] = addresses.isEmpty ? nil : MemberRoute(addresses)
    }
  }

  /// The number of connections.
  public var count: Int { state.withLock { $0.links.count } }

  /// Returns when data last arrived from a member and the total bytes received, or nil if there is
  /// no connection or nothing has arrived.
  public func lastHeard(from member: MemberID) -> (at: NIODeadline, byteCount: UInt64)? {
    let connections = state.withLock { state in
      lanes.compactMap { lane -> RPCConnection? in
        guard lane != .gossip,
          case .open(let connection) = state.links[Name(member: member, lane: lane)]?.state
        else { return nil }
        return connection
      }
    }
    let heard = connections.compactMap(\.lastHeard)
    guard let last = heard.map(\.at).max() else { return nil }
    return (last, heard.reduce(0) { $0 &+ $1.byteCount })
  }

  /// Calls a procedure on a member. Safe to call from any thread.
  /// - Parameters:
  ///   - address: where to connect if the member has no address set.
  ///   - stripe: selects the connection of a FETCH or CANCEL, modulo the number in use.
  ///   - completion: called once, now or later, on any thread.
  public func call(
    _ member: MemberID, _ procedure: BlockProtocol.Procedure, _ arguments: some XDRCodable,
    at address: GossipEndpoint? = nil, stripe: Int = 0, timeout: TimeAmount,
    completion: @escaping Completion
  ) {
    call(
      name(member, procedure, stripe: stripe),
      Waiting(procedure: procedure, body: arguments.xdr, timeout: timeout) { completion($1) },
      at: address)
  }

  /// Calls a procedure that sends several replies, so that each can be used as soon as it arrives.
  /// The callee answers through ``MemberCall/split(_:)``. Safe to call from any thread.
  /// - Parameters:
  ///   - replyCount: from 1 to ``replyLimit``.
  ///   - credential: see ``MemberCall/credential``.
  ///   - timeout: the time limit for all replies together.
  ///   - completion: called once for each offset in `0..<replyCount`, in any order, now or later,
  ///     on any thread. If the member rejects the call, every offset fails.
  public func call(
    _ member: MemberID, _ procedure: BlockProtocol.Procedure, _ arguments: some XDRCodable,
    replyCount: Int, credential: OpaqueAuth = .none, stripe: Int = 0, timeout: TimeAmount,
    completion: @escaping @Sendable (_ offset: Int, Result<ByteBuffer, LinkError>) -> Void
  ) {
    precondition((1...Self.replyLimit).contains(replyCount), "a call with \(replyCount) replies")
    call(
      name(member, procedure, stripe: stripe),
      Waiting(
        procedure: procedure, body: arguments.xdr, credential: credential, replyCount: replyCount,
        timeout: timeout,
        completion: completion))
  }

  /// Opens any missing connections to `members` and keeps them from expiring. Call it periodically.
  ///
  /// This saves the handshakes on first use. It also matters for throughput: Linux sizes a
  /// connection's segments by its minimum round-trip time over the last five minutes
  /// (`tcp_tso_rtt_log`). Without fair queueing, a connection that has only seen a full queue gets
  /// a thirtieth of the bandwidth of one that has seen it empty. Its downloader would be classified
  /// as slow and would delay every peer downstream.
  public func keepOpen(to members: some Sequence<MemberID>) {
    let now = NIODeadline.now()
    let names = members.flatMap { id in Lane.kept.map { (id, $0) } }
    let due = state.withLock { state -> [Name] in
      state.kept = Set(names.map(Name.init))
      let missing = state.kept.filter { state.links[$0] == nil }
      let open = state.kept.compactMap { name in state.links[name].map { (name, $0.lastUse) } }
      // The MDS is tested by the reports to it.
      guard now - state.testedAt >= Self.testInterval,
        let (oldest, _) = open.filter({ $0.0.member != Self.originLink }).min(by: { $0.1 < $1.1 })
      else { return Array(missing) }
      state.testedAt = now
      return missing + [oldest]
    }
    for name in due { callNull(name) }
  }

  /// The failed connections to live members so far.
  public var failures: LinkFailures { state.withLock { $0.failures } }

  /// Returns whether the last attempt to connect to a member failed at all of its addresses. A call
  /// that has failed otherwise may succeed on a new connection.
  public func isUnreachable(_ member: MemberID) -> Bool {
    guard let entry = failures.entries[member] else { return false }
    return entry.failingSince != nil && entry.fault != .stalled
  }

  /// Discounts the failed connections to members that are down, which are not a network fault.
  public func discountDowntime(of members: [MemberID]) {
    state.withLock { $0.failures.discountDowntime(of: members) }
  }

  /// Reconnects to members whose last connection failed, which shows whether the fault persists
  /// even if no block is needed from them. Call it about once a second.
  public func retryFailing() {
    let now = NIODeadline.now()
    let due = failures.failing(for: .zero, now: now).filter { member, entry in
      now - entry.lastFailure >= .seconds(2) && routes.withLock { $0[member] != nil }
    }
    for (member, _) in due.prefix(Self.retryLimit) {
      // Test with a new connection, because a firewall may still pass established ones.
      let lane = state.withLock { state in
        (Lane.kept + [.gossip]).first { state.links[Name(member: member, lane: $0)] == nil }
      }
      if let lane { callNull(Name(member: member, lane: lane)) }
    }
  }

  private func name(_ member: MemberID, _ procedure: BlockProtocol.Procedure, stripe: Int) -> Name {
    let first = Name(member: member, lane: Lane(procedure, stripe: 0))
    guard stripe > 0, stripeCount > 1 else { return first }
    let now = NIODeadline.now()
    let count = min(stripeCount, state.withLock { $0.links[first]?.stripes.value(at: now) } ?? 1)
    return Name(member: member, lane: Lane(procedure, stripe: stripe % count))
  }

  private func callNull(_ name: Name) {
    call(name, Waiting(procedure: .NULL, body: ByteBuffer(), timeout: silenceLimit) { _, _ in })
  }

  private func call(_ name: Name, _ waiting: Waiting, at address: GossipEndpoint? = nil) {
    var surplus: Link?
    defer { surplus.map(retire) }
    let next = state.withLock { state -> Next in
      guard !state.isClosed else { return .refuse }
      let now = NIODeadline.now()
      if var link = state.links[name] {
        link.lastUse = now
        defer { state.links[name] = link }
        switch link.state {
        case .open(let connection): return .send(connection)
        case .connecting(var queue):
          guard queue.count < Self.waitingLimit else { return .refuse }
          queue.append(waiting)
          link.state = .connecting(queue)
          return .wait
        }
      }
      if state.links.count >= Self.linkLimit,
        let oldest = state.links.lazy.filter({ $0.key.member != Self.originLink && $0.value.isOpen }
        )
        .min(by: { $0.value.lastUse < $1.value.lastUse })
      {
        surplus = state.links.removeValue(forKey: oldest.key)
      }
      let generation = state.nextGeneration
      state.nextGeneration += 1
      let loop = loop(for: name, among: state.links, now: now)
      state.links[name] = Link(
        state: .connecting([waiting]), lastUse: now, generation: generation, loop: loop)
      return .connect(generation, loop: loop)
    }
    switch next {
    case .send(let connection): send(waiting, to: name.member, on: connection)
    case .connect(let generation, let loop):
      connect(name, generation, on: loop.map { loops[$0] } ?? control.loop, fallback: address)
    case .wait: return
    case .refuse: waiting.fail(.tooManyCalls)
    }
  }

  /// Closes every connection. Later calls fail.
  public func close() {
    let links = state.withLock { state in
      state.isClosed = true
      defer { state.links = [:] }
      return state.links
    }
    for link in links.values { end(link) }
  }

  /// Closes the connections to a member that left or is no longer trusted.
  public func drop(_ member: MemberID) {
    let links = state.withLock { state in
      lanes.compactMap { lane in
        state.links.removeValue(forKey: Name(member: member, lane: lane))
      }
    }
    for link in links { end(link) }
  }

  /// Closes idle connections. Call it periodically.
  public func expire(now: NIODeadline = .now()) {
    let idle = state.withLock { state in
      state.links.filter { now - $0.value.lastUse > Self.idleLimit && !state.kept.contains($0.key) }
        .keys.compactMap { state.links.removeValue(forKey: $0) }
    }
    for link in idle { retire(link) }
  }

  private func retire(_ link: Link) {
    guard case .open(let connection) = link.state else { return end(link) }
    connection.closeWhenIdle()
  }

  private func end(_ link: Link) {
    switch link.state {
    case .open(let connection): connection.close()
    case .connecting(let queue):
      for waiting in queue { waiting.fail(.unreachable) }
    }
  }

  // MARK: Members with several addresses

  /// A connected member whose first address does not work.
  public struct Diversion: Sendable {
    public let member: MemberID
    public let preferred: HostPort
    public let current: HostPort
    /// The reason, for operators.
    public let fault: String
  }

  /// Moves links back to better addresses that work again. Call it about once a second.
  /// - Returns: the members for which that has failed.
  public func reviewRoutes() -> [Diversion] {
    var diversions: [MemberID: Diversion] = [:]
    var probeCount = 0
    for (name, link, route) in linksWithAlternatives().shuffled() {
      let member = name.member
      if link.address != route.current {
        remove(name, link.generation).map(retire)
      } else if let fault = route.fault {
        diversions[member] = Diversion(
          member: member, preferred: route.addresses[0], current: route.current, fault: fault)
      }
      guard probeCount < Self.retryLimit,
        let better = routes.withLock({ $0[member]?.beginProbe(now: .now()) })
      else { continue }
      probeCount += 1
      Task { await probe(better, of: member) }
    }
    return Array(diversions.values)
  }

  /// Moves the links to an unresponsive member to another address, if it replies only there. A
  /// member that was merely busy replies on its existing connections first.
  public func reroute(_ member: MemberID) {
    guard let route = routes.withLock({ $0[member] }), route.addresses.count > 1 else { return }
    let since = NIODeadline.now()
    Task {
      let (reached, _) = await identify(member, at: Array(route.candidates.dropFirst()))
      guard let reached, lastHeard(from: member)?.at ?? since <= since else { return }
      leave(route.current, of: member, for: reached)
    }
  }

  private func linksWithAlternatives() -> [(Name, Link, MemberRoute)] {
    let links = state.withLock { $0.links }
    return routes.withLock { routes in
      links.compactMap { name, link in
        guard link.isOpen, let route = routes[name.member], route.addresses.count > 1 else {
          return nil
        }
        return (name, link, route)
      }
    }
  }

  private func probe(_ addresses: [HostPort], of member: MemberID) async {
    let (reached, fault) = await identify(member, at: addresses)
    routes.withLock { $0[member]?.endProbe(reached: reached, fault: fault, now: .now()) }
  }

  /// Returns the first address at which a member replies, and the first fault before it.
  private func identify(_ member: MemberID, at addresses: [HostPort]) async -> (HostPort?, String?)
  {
    var reached: HostPort?
    var faults: [String] = []
    for address in addresses where reached == nil && !state.withLock({ $0.isClosed }) {
      switch await AddressProbe.identify(
        host: address.host, port: address.port, security: security, group: control.loop,
        logger: logger)
      {
      case .replied(let identity) where identity.member == member: reached = address
      case .replied: faults.append(ConnectionFault.wrongMember.text)
      case .failed(let reason): faults.append(reason)
      case .inconclusive: break
      }
    }
    return (reached, faults.first)
  }

  /// Stops using a member's address if it has another. The whole network may be down, so the idle
  /// links to other members are tested before a reader has to wait for them.
  private func leave(_ address: HostPort, of member: MemberID, for next: HostPort?) {
    guard routes.withLock({ $0[member]?.leave(address, for: next) }) == true else { return }
    let links = linksWithAlternatives()
    guard links.contains(where: { $0.0.member == member && $0.1.address == address }) else {
      return
    }
    for (name, link, route) in links {
      if name.member == member {
        if link.address == address { failed(name, link.generation) }
      } else if route.isPreferred, Lane.kept.contains(name.lane),
        .now() - link.lastUse > silenceLimit
      {
        callNull(name)
      }
    }
  }

  // MARK: Connecting

  private func connect(
    _ name: Name, _ generation: UInt64, on loop: any EventLoop, fallback: GossipEndpoint?
  ) {
    // A peer that has not joined yet has no certificate, which is not a fault of the link.
    guard security.context(for: .callMember) != nil else { return failed(name, generation) }
    let known = routes.withLock { $0[name.member]?.candidates }
    guard let addresses = known ?? fallback.map({ [HostPort(host: $0.host, port: Int($0.port))] })
    else { return failed(name, generation) }
    // One lost SYN packet is no reason to leave a network on which data arrives.
    let isWorking = lastHeard(from: name.member).map { .now() - $0.at < .seconds(1) } ?? false
    Task {
      for address in addresses {
        let isLast = address == addresses.last
        let timeout = isLast || isWorking ? Self.connectTimeout : Self.alternativeTimeout
        do {
          let connection = try await RPCConnector.connect(
            to: name.member == Self.originLink ? .mds : .member(name.member), host: address.host,
            port: address.port, security: security, group: loop,
            limits: RPCConnectionLimits(recordBytes: recordBytes, callsOutstanding: 16_384),
            timeout: timeout + TimeAmount(control.slack), logger: logger)
          leave(addresses[0], of: name.member, for: address)
          return opened(name, generation, connection, at: address)
        } catch {
          logger.debug(
            "cannot connect to a member",
            metadata: [
              "member": "\(name.member.rawValue)", "address": "\(address)", "error": "\(error)",
            ])
          if isLast { record(ConnectionFault(error), of: name.member, at: address) }
        }
      }
      // Give another address the full timeout next time.
      _ = routes.withLock { $0[name.member]?.leave(addresses[0], for: nil) }
      failed(name, generation)
    }
  }

  /// Chooses the loop for a new link that carries blocks: the one with the fewest links to the same
  /// member, then with the fewest in use, then with the fewest in all.
  private func loop(for name: Name, among links: [Name: Link], now: NIODeadline) -> Int? {
    guard case .blocks = name.lane else { return nil }
    var loads = loops.map { _ in (same: 0, busy: 0, all: 0) }
    for (other, link) in links {
      guard let loop = link.loop else { continue }
      if other.member == name.member { loads[loop].same += 1 }
      if now - link.lastUse < StripeCount.lifetime { loads[loop].busy += 1 }
      loads[loop].all += 1
    }
    return loads.indices.min { loads[$0] < loads[$1] }
  }

  /// Counts and logs a failure, unless the member is known to be gone. The session with the
  /// metadata server reports failures of that server itself.
  private func record(_ fault: ConnectionFault, of member: MemberID, at endpoint: HostPort) {
    guard member != Self.originLink, routes.withLock({ $0[member] != nil }) else { return }
    let address = endpoint.description
    let logs = state.withLock { state in
      !state.isClosed && state.failures.failed(member, at: address, fault, now: .now())
    }
    guard logs else { return }
    logger.notice(
      "cannot connect to a member by TCP; if it is up, check firewalls and its 'advertise' setting",
      metadata: [
        "member": "\(member)", "address": "\(address)", "error": "\(fault.text)",
      ])
  }

  private func opened(
    _ name: Name, _ generation: UInt64, _ connection: RPCConnection, at address: HostPort
  ) {
    let queue = state.withLock { state -> [Waiting]? in
      guard state.links[name]?.generation == generation,
        case .connecting(let queue) = state.links[name]?.state
      else { return nil }
      state.links[name]?.state = .open(connection)
      state.links[name]?.address = address
      state.failures.connected(name.member)
      return queue
    }
    guard let queue else { return connection.close() }
    connection.channel.closeFuture.whenComplete { _ in self.failed(name, generation) }
    for waiting in queue { send(waiting, to: name.member, on: connection) }
  }

  /// Closes a stalled connection, so that the next call opens a new one.
  private func giveUp(_ connection: RPCConnection) {
    let found = state.withLock { state in
      state.links.first {
        if case .open(let other) = $0.value.state { other.id == connection.id } else { false }
      }
    }
    guard let (name, link) = found, let address = link.address else { return }
    record(.stalled, of: name.member, at: address)
    leave(address, of: name.member, for: nil)
    failed(name, link.generation)
  }

  private func failed(_ name: Name, _ generation: UInt64) {
    remove(name, generation).map(end)
  }

  private func remove(_ name: Name, _ generation: UInt64) -> Link? {
    state.withLock { state in
      guard state.links[name]?.generation == generation else { return nil }
      return state.links.removeValue(forKey: name)
    }
  }

  private func send(_ waiting: Waiting, to member: MemberID, on connection: RPCConnection) {
    guard connection.eventLoop.inEventLoop else {
      return connection.eventLoop.execute { self.send(waiting, to: member, on: connection) }
    }
    let sent = NIODeadline.now()
    // Calls are often made in quick succession, so batch the writes.
    connection.cork()
    let replies = connection.call(
      program: BlockProtocol.program,
      version: waiting.procedure.isBase ? BlockProtocol.baseVersion : version,
      procedure: waiting.procedure.rawValue, credential: waiting.credential,
      arguments: waiting.body,
      replyCount: waiting.replyCount, timeout: waiting.timeout + TimeAmount(control.slack))
    for (offset, reply) in replies.enumerated() {
      reply.whenComplete { outcome in
        if case .failure(RPCCallError.refused(.progMismatch(_, let high))) = outcome,
          high < self.version
        {
          self.version = high
        }
        let result = outcome.mapError { LinkError($0) }
        if case .failure(.timedOut) = result {
          let heard = max(sent, connection.lastHeard?.at ?? sent)
          let limit = self.silenceLimit + TimeAmount(self.control.slack)
          if NIODeadline.now() - heard >= limit { self.giveUp(connection) }
        }
        if self.stripeCount > 1, waiting.procedure == .FETCH, case .success(let bytes) = result {
          let first = Name(member: member, lane: .blocks(stripe: 0))
          let isFar = member == Self.originLink && self.distance.isMDSFar
          self.state.withLock {
            $0.links[first]?.stripes.received(bytes.readableBytes, at: .now(), isFar: isFar)
          }
        }
        waiting.completion(offset, result)
      }
    }
  }
}

extension LinkError {
  fileprivate init(_ error: any Error) {
    switch error as? RPCCallError {
    case .timedOut: self = .timedOut
    case .tooManyCalls: self = .tooManyCalls
    case .refused: self = .refused
    default: self = .unreachable
    }
  }
}

/// The service of a client-only connection. It rejects every incoming call.
public struct NoCalls: RPCService {
  public init() {}
  public func opened(_ connection: RPCConnection) {}
  public func received(_ call: RPCCall, on connection: RPCConnection) {
    connection.reply(xid: call.xid, .progUnavail)
  }
  public func closed(_ connection: RPCConnection) {}
}

extension BlockLinks {
  public var tableSizes: [TableSize] {
    [
      TableSize("member_links", count),
      TableSize("link_failures", failures.entries.count),
      TableSize("member_addresses", routes.withLock { $0.count }),
    ]
  }
}
