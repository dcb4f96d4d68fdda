import Coherence
import NFSClient
import NFSServer
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import Support
import TestMemoryTree
import VFS

/// A simulated client that behaves like a stock one. It opens a file, requests a layout, and reads
/// from the layout's data server or else from the MDS. It caches files under delegations and
/// reclaims its state after a server restart.
final class CoherenceClient: CoherenceParty {
  private struct Delegation {
    let stateid: Stateid4
    var blocks: [UInt32: UInt64?] = [:]
  }

  private struct Layout {
    let dataServer: UInt64
    let handle: NfsFh4
  }

  /// A READ that is waiting for its reply.
  private final class Pending { var hasReply = false }

  let host: CoherenceHost
  let session: CoherenceSession
  private let world: CoherenceWorld
  private let tree: CoherenceTree
  private let number: UInt8
  private let peers: () -> [CoherencePeer]
  private var opens: [UInt64: Stateid4] = [:]
  private var delegations: [UInt64: Delegation] = [:]
  private var layouts: [UInt64: Layout] = [:]
  /// The latest signed layouts of each file, with the peers that they named. The client keeps them
  /// when they are recalled or lost, because a READ can reach a peer at any later time.
  private var signedLayouts: [UInt64: [(layout: Layout, peer: Int)]] = [:]
  private var mustReclaim: [UInt64: Bool] = [:]
  /// The file that is open for writing.
  private var writable: UInt64?
  private(set) var failure: String?
  /// Whether the client has stopped starting new operations.
  var isResting = false

  init(
    _ world: CoherenceWorld, _ tree: CoherenceTree, number: UInt8,
    peers: @escaping () -> [CoherencePeer], server: @escaping () -> CoherenceServer?
  ) {
    self.world = world
    self.tree = tree
    self.number = number
    host = CoherenceHost("client \(number)")
    self.peers = peers
    session = CoherenceSession(
      world, name: "client \(number)",
      caller: Caller(
        principal: .sys(uid: 1000, gid: 1000, gids: []), address: [10, 0, 1, number],
        isPrivileged: true),
      host: host, lease: LeaseClock(), server: server)
    session.party = self
    start()
  }

  func start() {
    opens = [:]
    delegations = [:]
    layouts = [:]
    mustReclaim = [:]
    signedLayouts = [:]
    writable = nil
    session.restart()
    scheduleNext()
    scheduleRenewal()
  }

  private func scheduleRenewal() {
    world.post(after: .milliseconds(2500), on: host) { [weak self] in
      guard let self else { return }
      if self.session.isConnected { self.session.call({ _ in }, { _ in }) }
      self.scheduleRenewal()
    }
  }

  private func scheduleNext() {
    world.post(after: world.duration(0...1500), on: host) { [weak self] in self?.begin() }
  }

  private func begin() {
    guard !isResting, let file = world.pick(tree.files) else { return }
    let done: () -> Void = { [weak self] in self?.scheduleNext() }
    switch Int.random(in: 0..<10, using: &world.random) {
    case 0, 1: write(file, done)
    case 2: setAttributes(of: file, done)
    case 3: read(file, blockCount: 20, done)
    default: read(file, blockCount: Int.random(in: 1...3, using: &world.random), done)
    }
  }

  // MARK: Sessions

  func sessionReplaced() {
    session.lease.setLease(seconds: CoherenceHistory.leaseSeconds)
    // Reclaim the opens and their delegations. All other state is lost.
    mustReclaim = opens.reduce(into: [:]) { $0[$1.key] = delegations[$1.key] != nil }
    let cached = delegations
    opens = [:]
    delegations = [:]
    layouts = [:]
    reclaim(cached)
  }

  private func reclaim(_ cached: [UInt64: Delegation]) {
    guard let (file, isDelegated) = mustReclaim.min(by: { $0.key < $1.key }) else {
      return session.completeReclaim()
    }
    mustReclaim[file] = nil
    let object = CoherenceTree.Object(id: file)
    let access: UInt32 = file == writable ? 3 : 1
    let arguments = Self.opening(
      access,
      .previous(isDelegated && access == 1 ? .OPEN_DELEGATE_READ : .OPEN_DELEGATE_NONE))
    session.call(OPEN.self, arguments, on: object.handle) { [weak self] results in
      guard let self, var results else { return }
      if (try? results.next(PUTFH.self)) != nil, let open = try? results.next(OPEN.self) {
        self.opens[file] = open.stateid
        if case .read(let read) = open.delegation {
          // The cached blocks stay valid, because the delegation was reclaimed.
          self.delegations[file] = Delegation(
            stateid: read.stateid, blocks: cached[file]?.blocks ?? [:])
          self.world.note("\(self.host.name) reclaims file \(file), recalled: \(read.recall)")
          if read.recall { self.returnSoon(object) }
        }
      }
      self.reclaim(cached)
    }
  }

  /// Obeys the recall flag of a reclaim. Linux does that in the background, and uses its cache
  /// until then.
  private func returnSoon(_ file: CoherenceTree.Object) {
    world.post(after: .milliseconds(1500), on: host) { [weak self] in
      guard let self, let held = self.delegations.removeValue(forKey: file.id) else { return }
      self.session.perform(
        DELEGRETURN.self, DELEGRETURN4args(delegStateid: held.stateid), on: file.handle)
    }
  }

  func stateRevoked() {
    let lost = delegations
    delegations = [:]
    world.note("\(host.name) learns that state was revoked")
    for delegation in lost.values.sorted(by: { $0.stateid.other.high < $1.stateid.other.high }) {
      session.call(
        { $0.append(FREE_STATEID.self, FREE_STATEID4args(stateid: delegation.stateid)) },
        { _ in })
    }
  }

  func callback(_ directive: MetadataDirective) -> Nfsstat4 {
    switch directive {
    case .recallLayout(let layout):
      layouts[Self.id(of: layout.file)] = nil
      return .NFS4ERR_NOMATCHING_LAYOUT
    case .recallDelegation(let recalled):
      let file = Self.id(of: recalled.file)
      guard delegations[file]?.stateid.other == recalled.stateid.other else {
        return .NFS4ERR_BAD_STATEID
      }
      delegations[file] = nil
      session.perform(
        DELEGRETURN.self, DELEGRETURN4args(delegStateid: recalled.stateid), on: recalled.file)
      return .NFS4_OK
    case .notifyLock, .forgetDevices, .announceDirectories,
      .revokeGrants:
      return .NFS4ERR_NOTSUPP
    }
  }

  private static func id(of handle: NfsFh4) -> UInt64 {
    MemoryTree.id(of: handle) ?? 0
  }

  // MARK: Opening

  private static func opening(_ access: UInt32, _ claim: OpenClaim4 = .fh) -> OPEN4args {
    OPEN4args(claim, access: access, owner: StateOwner4(clientid: 0, owner: [1]))
  }

  private func trusted(_ file: UInt64) -> Delegation? {
    session.lease.isValid(now: world.now) ? delegations[file] : nil
  }

  /// - Parameter completion: called with the stateid, or nil if the open failed.
  private func open(
    _ file: CoherenceTree.Object, writing: Bool, _ completion: @escaping (Stateid4?) -> Void
  ) {
    if !writing, let stateid = opens[file.id] ?? trusted(file.id)?.stateid {
      return completion(stateid)
    }
    session.call(
      { builder in
        builder.append(PUTFH.self, PUTFH4args(object: file.handle))
        builder.append(OPEN.self, Self.opening(writing ? 3 : 1))
        if !writing {
          builder.append(LAYOUTGET.self, LAYOUTGET4args(reading: .current, minlength: 0))
        }
      },
      { [weak self] results in
        guard let self, var results else { return completion(nil) }
        guard (try? results.next(PUTFH.self)) != nil, let open = try? results.next(OPEN.self)
        else {
          return self.world.post(after: self.world.duration(50...800), on: self.host) {
            [weak self] in self?.open(file, writing: writing, completion)
          }
        }
        if case .read(let read) = open.delegation {
          self.world.note("\(self.host.name) has a delegation on file \(file.id)")
          self.delegations[file.id] = Delegation(stateid: read.stateid)
        }
        self.opens[file.id] = open.stateid
        if !writing, let layout = try? results.next(LAYOUTGET.self) {
          self.keep(layout, file.id)
        }
        completion(open.stateid)
      })
  }

  private func keep(_ layout: LAYOUTGET4resok, _ file: UInt64) {
    guard let body = layout.layout.first?.content.body, let files = try? NfsvFileLayout4(xdr: body),
      let handle = files.fhList.first
    else { return }
    let granted = Layout(dataServer: files.deviceid.low, handle: handle)
    if handle.carriesGrant,
      let peer = peers().firstIndex(where: { $0.registration == granted.dataServer })
    {
      signedLayouts[file] = Array(signedLayouts[file, default: []].suffix(2)) + [(granted, peer)]
      // Leave some signed grants unused for now, so that they can be revoked before their first
      // READ.
      if world.chance(1, in: 3) { return }
    }
    layouts[file] = granted
  }

  private func close(_ file: CoherenceTree.Object, _ completion: @escaping () -> Void) {
    guard let stateid = opens.removeValue(forKey: file.id) else { return completion() }
    let arguments = CLOSE4args(seqid: 0, openStateid: stateid)
    session.perform(CLOSE.self, arguments, on: file.handle) { _ in completion() }
  }

  // MARK: Reading

  /// Opens a file, reads some of its blocks, and usually closes it.
  func read(
    _ file: CoherenceTree.Object, blockCount: Int, _ completion: @escaping () -> Void
  ) {
    open(file, writing: false) { [weak self] stateid in
      guard let self, let stateid else { return completion() }
      self.readBlocks(file, stateid, left: blockCount) { [weak self] in
        guard let self, self.world.chance(2, in: 3) else { return completion() }
        self.close(file, completion)
      }
    }
  }

  private func readBlocks(
    _ file: CoherenceTree.Object, _ stateid: Stateid4, left: Int,
    _ completion: @escaping () -> Void
  ) {
    guard left > 0 else { return completion() }
    let index = UInt32.random(in: 0..<3, using: &world.random)
    readBlock(file, stateid, index) { [weak self] in
      guard let self else { return }
      // Pace long reads, so that the file stays open across several faults.
      let pause = left > 3 ? self.world.duration(0...1000) : .zero
      self.world.post(after: pause, on: self.host) { [weak self] in
        self?.readBlocks(file, stateid, left: left - 1, completion)
      }
    }
  }

  /// Reads a block. If the client has no layout, it requests one first half of the time.
  private func readBlock(
    _ file: CoherenceTree.Object, _ stateid: Stateid4, _ index: UInt32,
    _ completion: @escaping () -> Void
  ) {
    guard layouts[file.id] == nil, world.chance(1, in: 2) else {
      return readNow(file, stateid, index, completion)
    }
    let arguments = LAYOUTGET4args(reading: stateid, minlength: 0)
    session.perform(LAYOUTGET.self, arguments, on: file.handle) { [weak self] layout in
      guard let self else { return }
      if let layout { self.keep(layout, file.id) }
      self.readNow(file, stateid, index, completion)
    }
  }

  private func readNow(
    _ file: CoherenceTree.Object, _ stateid: Stateid4, _ index: UInt32,
    _ completion: @escaping () -> Void
  ) {
    let began = (moment: world.tick(), time: world.now)
    let delegation = trusted(file.id)
    if let cached = delegation?.blocks[index] {
      check(file.id, index, cached, began)
      return completion()
    }
    let finish = { [weak self] (bytes: ByteBuffer) in
      let stamp: UInt64? = bytes.getInteger(at: bytes.readerIndex)
      self?.check(file.id, index, stamp, began)
      // Cache the block only if the same delegation was held throughout the read.
      if let held = self?.delegations[file.id], held.stateid == delegation?.stateid {
        self?.delegations[file.id]?.blocks[index] = .some(stamp)
      }
      completion()
    }
    let fallBack = { [weak self] in
      self?.layouts[file.id] = nil
      self?.readFromMDS(file, stateid, index, finish, completion)
    }
    if world.chance(1, in: 3), let (layout, peer) = world.pick(signedLayouts[file.id] ?? []) {
      return readFrom(peers()[peer], layout, stateid, index, finish, fallBack)
    }
    guard let layout = layouts[file.id],
      let peer = peers().first(where: { $0.registration == layout.dataServer })
    else { return readFromMDS(file, stateid, index, finish, completion) }
    readFrom(peer, layout, stateid, index, finish, fallBack)
  }

  private func readFrom(
    _ peer: CoherencePeer, _ layout: Layout, _ stateid: Stateid4, _ index: UInt32,
    _ finish: @escaping (ByteBuffer) -> Void, _ fallBack: @escaping () -> Void
  ) {
    let pending = Pending()
    let world = world
    let host = host
    let completion = { (bytes: ByteBuffer?) in
      world.post(after: world.latency, on: host) {
        guard !pending.hasReply else { return }
        pending.hasReply = true
        if let bytes { finish(bytes) } else { fallBack() }
      }
    }
    let read = CoherenceRead(
      reader: UInt64(number) << 32 | session.owner.verifier, owner: session.owner,
      principal: session.caller.principal, address: session.caller.address, handle: layout.handle,
      stateid: Stateid4(seqid: 0, other: stateid.other), index: index, completion: completion)
    world.post(after: world.latency, on: peer.host) { peer.read(read) }
    // Fall back if the peer's process exits. Keep waiting if it is only paused.
    watch(peer, peer.host.incarnation, pending, fallBack)
  }

  private func watch(
    _ peer: CoherencePeer, _ incarnation: Int, _ pending: Pending, _ fallBack: @escaping () -> Void
  ) {
    world.post(after: .seconds(1), on: host) { [weak self] in
      guard !pending.hasReply else { return }
      guard peer.host.incarnation == incarnation, peer.host.isUp else {
        pending.hasReply = true
        return fallBack()
      }
      self?.watch(peer, incarnation, pending, fallBack)
    }
  }

  /// Reads a block from the MDS.
  private func readFromMDS(
    _ file: CoherenceTree.Object, _ stateid: Stateid4, _ index: UInt32,
    _ finish: @escaping (ByteBuffer) -> Void, _ giveUp: @escaping () -> Void
  ) {
    let offset = UInt64(index) * UInt64(CoherenceTree.blockBytes)
    let arguments = READ4args(
      stateid: Stateid4(seqid: 0, other: stateid.other), offset: offset,
      count: UInt32(CoherenceTree.blockBytes))
    session.perform(READ.self, arguments, on: file.handle) { [weak self] read in
      guard let read else {
        self?.opens[file.id] = nil
        return giveUp()
      }
      finish(read.data.first ?? ByteBuffer())
    }
  }

  private func check(
    _ file: UInt64, _ index: UInt32, _ stamp: UInt64?, _ began: (moment: UInt64, time: Instant)
  ) {
    let now = world.tick()
    let since = began.time.sinceOrigin.inSeconds - 1000
    world.note("\(host.name) read block \(index) of file \(file) since \(since): \(stamp ?? 0)")
    let wrong = tree.withOracle { $0.read(file, index, stamp, began: began, now: now) }
    if let wrong, failure == nil {
      failure = "\(host.name) at \(world.now.sinceOrigin.inSeconds - 1000): \(wrong)"
    }
  }

  // MARK: Writing

  /// Opens a file for reading and writing. It often reads for a while before its first write.
  private func write(_ file: CoherenceTree.Object, _ completion: @escaping () -> Void) {
    open(file, writing: true) { [weak self] stateid in
      guard let self, let stateid else { return completion() }
      self.writable = file.id
      self.readBlocks(file, stateid, left: self.world.pick([0, 1, 6]) ?? 0) { [weak self] in
        guard let self else { return }
        self.writeBlocks(file, stateid, left: self.world.chance(1, in: 2) ? 1 : 2) { [weak self] in
          self?.writable = nil
          self?.close(file, completion)
        }
      }
    }
  }

  private func writeBlocks(
    _ file: CoherenceTree.Object, _ stateid: Stateid4, left: Int,
    _ completion: @escaping () -> Void
  ) {
    guard left > 0 else { return completion() }
    let stateid = opens[file.id] ?? stateid
    // The client keeps its own delegation but drops its cached blocks.
    delegations[file.id]?.blocks = [:]
    let offset = UInt64.random(in: 0..<3, using: &world.random) * UInt64(CoherenceTree.blockBytes)
    let arguments = WRITE4args(
      stateid: stateid, offset: offset, stable: .FILE_SYNC4,
      data: ByteBuffer(integer: UInt64(0)))
    session.call(WRITE.self, arguments, on: file.handle) { [weak self] results in
      guard let self else { return }
      guard results?.status == .NFS4ERR_DELAY || results?.status == .NFS4ERR_GRACE else {
        return self.writeBlocks(file, stateid, left: left - 1, completion)
      }
      self.world.post(after: self.world.duration(5...400), on: self.host) { [weak self] in
        self?.writeBlocks(file, stateid, left: left, completion)
      }
    }
  }

  /// Changes the size of a file, or only its mode.
  private func setAttributes(of file: CoherenceTree.Object, _ completion: @escaping () -> Void) {
    delegations[file.id]?.blocks = [:]
    var attributes = FileAttributes()
    attributes.size =
      UInt64.random(in: 0..<4, using: &world.random)
      * UInt64(CoherenceTree.blockBytes)
    if world.chance(1, in: 3) {
      attributes.size = nil
      attributes.mode = 0o644
    }
    let arguments = SETATTR4args(stateid: .anonymous, objAttributes: Fattr4(attributes))
    session.call(SETATTR.self, arguments, on: file.handle) { [weak self] results in
      guard let self, let status = results?.status else { return completion() }
      guard status == .NFS4ERR_DELAY || status == .NFS4ERR_GRACE else { return completion() }
      self.world.post(after: self.world.duration(50...800), on: self.host) { [weak self] in
        self?.setAttributes(of: file, completion)
      }
    }
  }
}
