import Exports
import Foundation
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import RPC
import Support
import Telemetry
import TestSupport
import XDR

@testable import FilerClients

/// An NFSv3 server. It serves rpcbind, MOUNT, NFS_ACL, NLM and the statd of both hosts on the same
/// port.
final class ScriptedNFSv3Filer: ScriptedFiler, @unchecked Sendable {
  /// What happens to the next call of a procedure of NFS or NLM.
  enum Fault {
    case jukebox, dropCall, loseReply, restart
  }

  struct Lock: Hashable {
    var svid: UInt32
    var offset: UInt64
    var length: UInt64
    var isExclusive: Bool

    var bytes: Range<UInt64> { offset..<(length == 0 ? .max : offset + length) }
  }

  struct State {
    // The quirks.
    /// The address of its name. No other one serves NFS.
    var address = "127.0.0.1"
    var omitsOptionalResults = false
    var transferBytes = 1024
    /// The most that one READ or WRITE really transfers.
    var shortBytes = Int.max
    var missingPrograms: Set<UInt32> = []
    var ignoresPaths = false
    var mountStatus: UInt32 = 0
    var flavors: [UInt32] = [1]
    var hasEmptyACLs = false
    var namesHolders = true
    /// Whether TEST reports shared locks.
    var showsSharedLocks = true
    var fileLimitBytes = Int.max
    var faults: [(procedure: String, fault: Fault)] = []
    var isCutOff = false
    var mutator: SplitMix64?

    var tree = ScriptedTree()
    /// Those of all files together. An UNLOCK removes every lock that it touches.
    var locks: [Lock] = []
    var isInGrace = false
    var boots: UInt32 = 1
    /// Linux also changes its write verifier after a failed write.
    var failedWrites: UInt32 = 0
    /// What SM_STAT reports instead of `boots`, as Linux's statd does until it restarts too.
    var staleState: UInt32?
    /// The number of the next SM_STATs that fail.
    var statFailures = 0
    var hostState: UInt32 = 3
    var callbackPort = 0
    var cookie: ByteBuffer?
    /// The procedures of NFS, NFS_ACL and NLM that were called.
    var calls: [String] = []
    var replies: [[Int]: ByteBuffer] = [:]
    var connections: [ConnectionID: RPCConnection] = [:]
  }

  let problems = ProblemTracker(logger: quiet)
  private let directory = TemporaryDirectory()
  private let condition = NSCondition()
  private var state = State()
  var port = 0

  /// Directs a client to this filer's rpcbind and statd, and keeps it from timing out.
  var environment: NFSv3Environment {
    NFSv3Environment(
      filerRpcbindPort: port, hostRpcbindPort: port, setupLimit: .seconds(600),
      probeLimit: .seconds(600), retransmissionDelay: .seconds(600),
      resolve: { _ in [self.with { $0.address }] })
  }

  func client(
    _ name: String = "a", readTimeout: Duration = .seconds(600),
    retransmissionDelay: Duration = .seconds(600), setupLimit: Duration = .seconds(600)
  ) throws(StorageError) -> NFSv3Client {
    var options = FilerOptions(
      address: FilerAddress(host: "filer", path: "/export", port: port), clientName: name,
      store: DirectoryStateStore(directory: directory.path), documentSuffix: name,
      group: MultiThreadedEventLoopGroup.singleton, readTimeout: readTimeout, problems: problems)
    options.environment = environment
    options.environment.retransmissionDelay = retransmissionDelay
    options.environment.setupLimit = setupLimit
    return try NFSv3Client(options)
  }

  @discardableResult
  func with<Value>(_ body: (inout State) throws -> Value) rethrows -> Value {
    try condition.withLock {
      defer { condition.broadcast() }
      return try body(&state)
    }
  }

  func withTree<Value>(_ body: (inout ScriptedTree) throws -> Value) rethrows -> Value {
    try with { try body(&$0.tree) }
  }

  func setCutOff(_ isCutOff: Bool) { with { $0.isCutOff = isCutOff } }

  /// Waits for what the client does in the background.
  /// - Returns: false if it has not happened after two minutes.
  func reaches(_ isReached: (State) -> Bool) -> Bool {
    condition.withLock {
      while !isReached(state) {
        guard condition.wait(until: Date() + 120) else { return false }
      }
      return true
    }
  }

  /// Returns the calls that `body` causes.
  func calls(during body: () throws -> Void) rethrows -> [String] {
    with { $0.calls = [] }
    try body()
    return with { $0.calls }
  }

  /// Forgets the locks and the cached replies, and changes the verifier and the state number.
  func restart(hasGrace: Bool) { restart(hasGrace: hasGrace, keepsConnections: false) }

  func restart(hasGrace: Bool, keepsConnections: Bool) {
    with { state in
      state.restart()
      state.isInGrace = hasGrace
      guard !keepsConnections else { return }
      for connection in exchange(&state.connections, with: [:]).values { connection.close() }
    }
  }

  /// Calls back as the statd of the client's host does.
  func notify() throws {
    var arguments = XDREncoder()
    arguments.opaque("filer".utf8)
    let port = with { state in
      arguments.uint32(state.boots)
      arguments.fixedOpaque(state.cookie ?? ByteBuffer())
      return state.callbackPort
    }
    var call = XDREncoder()
    RPCCall(xid: 1, prog: 100_021, vers: 0, proc: 16, arguments: arguments.finishContiguous())
      .encode(to: &call)
    let channel = try DatagramBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .bind(to: SocketAddress(ipAddress: "127.0.0.1", port: 0)).wait()
    defer { channel.close(promise: nil) }
    let address = try SocketAddress(ipAddress: "127.0.0.1", port: port)
    try channel.writeAndFlush(
      AddressedEnvelope(remoteAddress: address, data: call.finishContiguous())
    ).wait()
  }

  func opened(_ connection: RPCConnection) { with { $0.connections[connection.id] = connection } }
  func closed(_ connection: RPCConnection) { with { $0.connections[connection.id] = nil } }

  func received(_ call: RPCCall, on connection: RPCConnection) {
    with { state in
      // The connection is from before a restart, and about to close.
      guard state.connections[connection.id] != nil else { return }
      guard !state.missingPrograms.contains(call.prog) else {
        return connection.reply(to: call, .progUnavail)
      }
      let name =
        switch call.prog {
        case 100_003: NFSv3Procedure(rawValue: call.proc).map { "\($0)" }
        case 100_227: call.proc == 1 ? "GETACL" : "SETACL"
        case 100_021: [1: "TEST", 2: "LOCK", 4: "UNLOCK"][call.proc]
        default: String?.none
        }
      if let name { state.calls.append(name) }
      let fault =
        state.faults.first?.procedure == name && name != nil
        ? state.faults.removeFirst().fault : nil
      if fault == .dropCall { return }
      if state.isCutOff
        || call.prog == 100_003 && connection.localAddress?.ipAddress != state.address
      {
        return connection.eventLoop.execute { connection.close() }
      }
      if fault == .restart { state.restart() }
      // This is the key of Linux's duplicate request cache.
      let key = [connection.remoteAddress?.port ?? 0, Int(call.xid)]
      state.tree.user = (try? AuthsysParms(xdr: call.cred.body)) ?? state.tree.user
      var script = Script(state: state, arguments: XDRDecoder(call.arguments))
      do {
        if let cached = state.replies[key] {
          script.results.encoded(cached)
        } else if fault == .jukebox {
          throw Nfsstat4.NFS4ERR_DELAY
        } else {
          try script.run(call, port: port)
        }
      } catch {
        script.results = XDREncoder()
        script.results.uint32((error as? Nfsstat4 ?? .NFS4ERR_SERVERFAULT).rawValue)
      }
      state = script.state
      var reply = script.results.finishContiguous()
      if call.prog == 100_003 { state.replies[key] = reply }
      if fault == .loseReply { return connection.eventLoop.execute { connection.close() } }
      if state.mutator != nil { reply = state.mutate(reply) }
      connection.reply(to: call, .success, results: [reply])
    }
  }
}

extension ScriptedNFSv3Filer.State {
  fileprivate mutating func restart() {
    locks = []
    replies = [:]
    boots += 2
  }

  fileprivate mutating func mutate(_ reply: ByteBuffer) -> ByteBuffer {
    guard var random = mutator, reply.readableBytes >= 4 else { return reply }
    defer { mutator = random }
    var reply = reply
    let index = reply.readerIndex + 4 * Int.random(in: 0..<reply.readableBytes / 4, using: &random)
    let words: [UInt32] = [0, 1, 2, 7, 65, 1 << 31, .max, .random(in: 0...(.max), using: &random)]
    switch random.next() % 4 {
    case 0: break
    case 1: reply.moveWriterIndex(to: index)
    default: reply.setInteger(words.randomElement(using: &random) ?? 0, at: index)
    }
    return reply
  }
}

/// Runs one call.
private struct Script {
  typealias Node = ScriptedTree.Node

  var state: ScriptedNFSv3Filer.State
  var arguments: XDRDecoder
  var results = XDREncoder()

  mutating func run(_ call: RPCCall, port: Int) throws {
    switch (call.prog, call.proc) {
    case (_, 0): break
    case (100_000, 3):
      results.count(state.missingPrograms.contains(try arguments.uint32()) ? 0 : port)
    case (100_000, _):
      _ = try arguments.fixedOpaque(12)
      state.callbackPort = Int(try arguments.uint32())
      words(1)
    case (100_005, _):
      words(state.mountStatus)
      handle(try name() == [47] && !state.ignoresPaths ? 0 : ScriptedTree.root)
      results.array(state.flavors) { $1.uint32($0) }
    case (100_024, 1):
      words(state.statFailures > 0 ? 1 : 0, state.staleState ?? state.boots)
      state.statFailures -= 1
    case (100_024, _):
      let bytes = call.arguments
      state.cookie = call.proc == 2 ? bytes.getSlice(at: bytes.writerIndex - 16, length: 16) : nil
      words(0, state.hostState)
    case (100_021, _): try lock(call.proc)
    case (100_227, _):
      let id = try object()
      _ = try arguments.uint32()
      if call.proc == 2 {
        state.tree.change(id) { [lists = arguments.remainder] in $0.aclLists = lists }
      }
      words(0)
      optionalAttributes(id)
      guard call.proc == 1 else { return }
      words(15)
      let node = state.tree.nodes[id]
      if let lists = node.aclLists { return results.encoded(lists) }
      if state.hasEmptyACLs { return words(0, 0, 0, 0) }
      let (count, group) = (node.deniedUser == nil ? 4 : 5 as UInt32, node.mode >> 3 & 7)
      words(count, count, 1, 0, node.mode >> 6 & 7)
      if let user = node.deniedUser { words(2, user, 0) }
      words(4, 0, group, 16, 0, group, 32, 0, node.mode & 7, 0, 0)
    default:
      words(0)
      try nfs(NFSv3Procedure(rawValue: call.proc) ?? .NULL, try object())
    }
  }

  private mutating func nfs(_ procedure: NFSv3Procedure, _ id: Int) throws {
    let node = state.tree.nodes[id]
    switch procedure {
    case .GETATTR: attributes(id)
    case .SETATTR:
      let new = try newAttributes()
      try state.tree.set(new, of: id)
      wcc(id, node)
    case .LOOKUP:
      let name = try name()
      let child = try state.tree.lookup(name, in: id)
      handle(child)
      optionalAttributes(child)
      optionalAttributes(id)
    case .ACCESS:
      optionalAttributes(id)
      words(state.tree.access(to: id).rawValue | ~0x3f)
    case .READLINK:
      optionalAttributes(id)
      results.opaque(node.content)
    case .READ:
      let (offset, count) = try (arguments.uint64(), Int(arguments.uint32()))
      guard count <= state.transferBytes else { throw Nfsstat4.NFS4ERR_INVAL }
      let (bytes, isEnd) = try state.tree.read(id, at: offset, count: min(count, state.shortBytes))
      optionalAttributes(id)
      words(UInt32(bytes.count), isEnd ? 1 : 0)
      results.opaque(bytes)
    case .WRITE:
      let (offset, (_, how)) = try (Int(arguments.uint64()), arguments.uint32s())
      guard offset < state.fileLimitBytes else { throw Nfsstat4.NFS4ERR_NOSPC }
      let bytes = try Array(arguments.bytes(limit: state.transferBytes).prefix(state.shortBytes))
      try state.tree.write(bytes, to: id, at: offset)
      wcc(id, node)
      words(UInt32(bytes.count), how, state.failedWrites, state.boots)
    case .COMMIT:
      wcc(id, node)
      words(state.failedWrites, state.boots)
    case .CREATE, .MKDIR, .SYMLINK, .MKNOD:
      let name = try name()
      // The mode GUARDED has the same number as a regular file.
      let type = try [.MKDIR: .NF4DIR, .SYMLINK: .NF4LNK][procedure] ?? NfsFtype4(from: &arguments)
      let (new, text) = try (newAttributes(), type == .NF4LNK ? self.name() : [])
      let child = try state.tree.create(name, type, new, data: text, in: id)
      optionalHandle(child)
      optionalAttributes(child)
      wcc(id, node)
    case .REMOVE, .RMDIR:
      let name = try name()
      try state.tree.remove(name, in: id)
      wcc(id, node)
    case .RENAME:
      let (name, target, newName) = try (name(), object(), name())
      let before = state.tree.nodes[target]
      try state.tree.rename(name, in: id, to: newName, in: target)
      wcc(id, node)
      wcc(target, before)
    case .LINK:
      let (target, name) = try (object(), name())
      try state.tree.link(id, as: name, in: target)
      words(0, 0)
      optionalAttributes(target)
    case .READDIR, .READDIRPLUS:
      if procedure == .READDIRPLUS, state.omitsOptionalResults { throw Nfsstat4.NFS4ERR_NOTSUPP }
      let dots: [(name: [UInt8], node: Int, cookie: UInt64)] = [
        ([46], id, 1), ([46, 46], node.parent, 2),
      ]
      let start = try arguments.uint64()
      let rest = try (dots + state.tree.list(id)).filter { $0.cookie > start }
      optionalAttributes(id)
      words(0, 9)
      for (name, child, cookie) in rest.prefix(2) {
        words(1)
        results.uint64(state.tree.fileid(child))
        results.opaque(name)
        results.uint64(cookie)
        guard procedure == .READDIRPLUS else { continue }
        if cookie == 1 { words(0) } else { optionalAttributes(child) }
        optionalHandle(child)
      }
      words(0, rest.count <= 2 ? 1 : 0)
    case .FSSTAT, .FSINFO, .PATHCONF:
      optionalAttributes(id)
      switch procedure {
      case .FSSTAT: words(0, 6, 0, 5, 0, 4, 0, 3, 0, 2, 0, 1, 0)
      case .FSINFO:
        let limit = UInt32(state.transferBytes)
        words(limit, 512, 1, limit, 512, 1, 512, 1, 0, 1, 0, 3)
      default: words(8, 143, 1, 1, 0, 1)
      }
    case .NULL: break
    }
  }

  private mutating func lock(_ procedure: UInt32) throws {
    results.opaque(try name())
    if procedure == 2 { _ = try arguments.bool() }
    let isExclusive = try procedure != 4 && arguments.bool()
    for _ in 0..<3 { _ = try name() }
    let new = try ScriptedNFSv3Filer.Lock(
      svid: arguments.uint32(), offset: arguments.uint64(), length: arguments.uint64(),
      isExclusive: isExclusive)
    // Like some real filers, this one grants a reclaim after its grace period too.
    guard try procedure == 2 && arguments.bool() || !state.isInGrace else { return words(4) }
    let other = state.locks.first {
      $0.svid != new.svid && $0.bytes.overlaps(new.bytes) && ($0.isExclusive || isExclusive)
    }
    if let other, procedure != 4, procedure != 1 || other.isExclusive || state.showsSharedLocks {
      words(1)
      guard procedure == 1 else { return }
      words(other.isExclusive ? 1 : 0, state.namesHolders ? other.svid : 0, 0)
      results.uint64(other.offset)
      return results.uint64(other.length)
    }
    words(0)
    if procedure == 1 { return }
    state.locks.removeAll { $0.svid == new.svid && $0.bytes.overlaps(new.bytes) }
    if procedure == 2 { state.locks.append(new) }
  }

  private mutating func words(_ values: UInt32...) { for value in values { results.uint32(value) } }
  private mutating func name() throws -> [UInt8] { try arguments.bytes(limit: 1024) }
  private mutating func object() throws -> Int { try state.tree.index(of: arguments.nfsFh3()) }

  private mutating func handle(_ id: Int) {
    state.tree.handle(id, limitBytes: 64).encode(to: &results)
  }

  private mutating func optionalHandle(_ id: Int) {
    results.bool(!state.omitsOptionalResults)
    if !state.omitsOptionalResults { handle(id) }
  }

  private mutating func times(_ values: Nfstime4...) {
    for time in values { words(UInt32(time.seconds), time.nseconds) }
  }

  private mutating func attributes(_ id: Int) {
    let node = state.tree.nodes[id]
    words(node.type.rawValue, node.mode, node.linkCount, node.uid, node.gid)
    for value in [UInt64(node.content.count), 0, 0, node.fsid, state.tree.fileid(id)] {
      results.uint64(value)
    }
    times(node.accessed, node.modified, node.changed)
  }

  private mutating func optionalAttributes(_ id: Int) {
    results.bool(!state.omitsOptionalResults)
    if !state.omitsOptionalResults { attributes(id) }
  }

  private mutating func wcc(_ id: Int, _ before: Node) {
    words(1, 0, UInt32(before.content.count))
    times(before.modified, before.changed)
    optionalAttributes(id)
  }

  private mutating func newAttributes() throws -> FileAttributes {
    var new = FileAttributes()
    new.mode = try arguments.bool() ? arguments.uint32() : nil
    new.owner = try arguments.bool() ? .id(arguments.uint32()) : nil
    new.ownerGroup = try arguments.bool() ? .id(arguments.uint32()) : nil
    new.size = try arguments.bool() ? arguments.uint64() : nil
    new.timeAccessSet = try arguments.uint32() == 2 ? .clientTime(arguments.nfstime3()) : nil
    new.timeModifySet = try arguments.uint32() == 2 ? .clientTime(arguments.nfstime3()) : nil
    return new
  }
}
