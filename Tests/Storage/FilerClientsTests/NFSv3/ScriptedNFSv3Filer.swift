import Dispatch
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

/// An NFSv3 server with a small tree in memory. It serves rpcbind, MOUNT, NFS_ACL, NLM and the
/// statd of both hosts on the same port.
final class ScriptedNFSv3Filer: RPCService, @unchecked Sendable {
  /// What happens to the next call of a procedure of NFS or NLM.
  enum Fault {
    case jukebox, dropCall, loseReply, restart
  }

  struct Node {
    var type: UInt32
    var mode: UInt32 = 0
    var times: [UInt64] = [0, 0]
    var ctime: UInt64 = 0
    var data: [UInt8] = []
    var entries: [[UInt8]: UInt64] = [:]
    /// The two lists of SETACL.
    var acl: ByteBuffer?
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
    var hasShortTransfers = false
    var missingPrograms: Set<UInt32> = []
    var mountStatus: UInt32 = 0
    var flavors: [UInt32] = [1]
    var hasEmptyACLs = false
    var namesHolders = true
    var fileLimitBytes = Int.max
    var faults: [(procedure: String, fault: Fault)] = []
    var mutator: SplitMix64?

    var nodes: [UInt64: Node] = [1: Node(type: 2)]
    /// Those of all files together. An UNLOCK removes every lock that it touches.
    var locks: [Lock] = []
    var isInGrace = false
    var boots: UInt32 = 1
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
  private var port = 0

  /// Runs a blocking test on a thread outside Swift's cooperative pool.
  static func run(
    on host: String = "127.0.0.1", _ body: @Sendable (ScriptedNFSv3Filer) throws -> Void
  ) async throws {
    try await withTaskExecutorPreference(OwnThread()) {
      let filer = ScriptedNFSv3Filer()
      let listener = try await RPCListener.bind(
        host: host, port: 0, group: MultiThreadedEventLoopGroup.singleton, service: filer,
        limits: RPCConnectionLimits(), connectionLimit: 256, logger: quiet)
      filer.with { _ in filer.port = listener.localAddress?.port ?? 0 }
      let result = Result { try body(filer) }
      await listener.close()
      try result.get()
    }
  }

  private final class OwnThread: TaskExecutor {
    private let queue = DispatchQueue(label: "test")

    func enqueue(_ job: consuming ExecutorJob) {
      let job = UnownedJob(job)
      queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
  }

  func client(
    _ name: String = "a", readTimeout: Duration = .seconds(600),
    retransmissionDelay: Duration = .seconds(600)
  ) throws(StorageError) -> NFSv3Client {
    let options = FilerOptions(
      address: FilerAddress(host: "filer", path: "/export"), clientName: name,
      store: DirectoryStateStore(directory: directory.path), documentSuffix: name,
      group: MultiThreadedEventLoopGroup.singleton, readTimeout: readTimeout, problems: problems)
    let environment = NFSv3Environment(
      filerRpcbindPort: port, hostRpcbindPort: port, setupLimit: .seconds(600),
      probeLimit: .seconds(600), retransmissionDelay: retransmissionDelay,
      resolve: { _ in [self.with { $0.address }] })
    return try NFSv3Client(options, environment)
  }

  @discardableResult
  func with<Value>(_ body: (inout State) throws -> Value) rethrows -> Value {
    try condition.withLock {
      defer { condition.broadcast() }
      return try body(&state)
    }
  }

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
  func restart(withGrace: Bool, keepsConnections: Bool = false) {
    with { state in
      state.restart()
      state.isInGrace = withGrace
      if !keepsConnections { for connection in state.connections.values { connection.close() } }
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
      if call.prog == 100_003, connection.localAddress?.ipAddress != state.address {
        return connection.eventLoop.execute { connection.close() }
      }
      if fault == .restart { state.restart() }
      // This is the key of Linux's duplicate request cache.
      let key = [connection.remoteAddress?.port ?? 0, Int(call.xid)]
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
  typealias Node = ScriptedNFSv3Filer.Node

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
      handle(1)
      results.array(state.flavors) { $1.uint32($0) }
    case (100_024, 1): words(0, state.boots)
    case (100_024, _):
      let bytes = call.arguments
      state.cookie = call.proc == 2 ? bytes.getSlice(at: bytes.writerIndex - 16, length: 16) : nil
      words(0, state.hostState)
    case (100_021, _): try lock(call.proc)
    case (100_227, _):
      let id = try object()
      _ = try arguments.uint32()
      if call.proc == 2 { change(id) { [lists = arguments.remainder] in $0.acl = lists } }
      words(0)
      optionalAttributes(id)
      guard call.proc == 1 else { return }
      words(15)
      if let acl = state.nodes[id]?.acl { return results.encoded(acl) }
      if state.hasEmptyACLs { return words(0, 0, 0, 0) }
      words(4, 4, 1, 0, 7, 4, 0, 5, 16, 0, 5, 32, 0, 5, 0, 0)
    default:
      words(0)
      try nfs(NFSv3Procedure(rawValue: call.proc) ?? .NULL, try object())
    }
  }

  private mutating func nfs(_ procedure: NFSv3Procedure, _ id: UInt64) throws {
    guard let node = state.nodes[id] else { throw Nfsstat4.NFS4ERR_STALE }
    let transferBytes = state.hasShortTransfers ? 700 : 1024
    switch procedure {
    case .GETATTR: attributes(id)
    case .SETATTR:
      try set(id)
      wcc(id, node)
    case .LOOKUP:
      guard let child = node.entries[try name()] else { throw Nfsstat4.NFS4ERR_NOENT }
      handle(child)
      optionalAttributes(child)
      optionalAttributes(id)
    case .ACCESS:
      optionalAttributes(id)
      words(.max)
    case .READLINK:
      optionalAttributes(id)
      results.opaque(node.data)
    case .READ:
      let (offset, count) = try (Int(arguments.uint64()), Int(arguments.uint32()))
      guard count <= 1024 else { throw Nfsstat4.NFS4ERR_INVAL }
      let bytes = node.data.dropFirst(offset).prefix(min(count, transferBytes))
      optionalAttributes(id)
      words(UInt32(bytes.count), offset + bytes.count >= node.data.count ? 1 : 0)
      results.opaque(bytes)
    case .WRITE:
      let (offset, (count, how)) = try (Int(arguments.uint64()), arguments.uint32s())
      guard count <= 1024, offset < state.fileLimitBytes else { throw Nfsstat4.NFS4ERR_NOSPC }
      let bytes = try arguments.bytes(limit: 1024).prefix(transferBytes)
      change(id) {
        $0.data += repeatElement(0, count: max(0, offset + bytes.count - $0.data.count))
        $0.data.replaceSubrange(offset..<offset + bytes.count, with: bytes)
      }
      wcc(id, node)
      words(UInt32(bytes.count), how, 0, state.boots)
    case .COMMIT:
      wcc(id, node)
      words(0, state.boots)
    case .CREATE, .MKDIR, .SYMLINK, .MKNOD:
      let (name, child) = (try name(), UInt64(state.nodes.count + 1))
      guard node.entries[name] == nil else { throw Nfsstat4.NFS4ERR_EXIST }
      // The mode GUARDED has the same number as a regular file.
      let type = try [.MKDIR: 2, .SYMLINK: 5][procedure] ?? arguments.uint32()
      state.nodes[child] = Node(type: type)
      try set(child)
      let target = type == 5 ? try self.name() : []
      state.nodes[child]?.data = target
      change(id) { $0.entries[name] = child }
      optionalHandle(child)
      optionalAttributes(child)
      wcc(id, node)
    case .REMOVE, .RMDIR, .RENAME:
      let name = try name()
      guard let child = node.entries[name] else { throw Nfsstat4.NFS4ERR_NOENT }
      if procedure == .RENAME {
        let (target, newName) = try (object(), self.name())
        guard state.nodes[target]?.entries[newName] == nil else { throw Nfsstat4.NFS4ERR_NOTEMPTY }
        change(target) { $0.entries[newName] = child }
        wcc(target, node)
      }
      change(id) { $0.entries[name] = nil }
      wcc(id, node)
    case .LINK:
      let (target, name) = try (object(), name())
      change(target) { $0.entries[name] = id }
      words(0, 0)
      optionalAttributes(target)
    case .READDIR, .READDIRPLUS:
      if procedure == .READDIRPLUS, state.omitsOptionalResults { throw Nfsstat4.NFS4ERR_NOTSUPP }
      let all = [([46], id), ([46, 46], 1)] + node.entries.sorted { $0.value < $1.value }
      let start = Int(clamping: try arguments.uint64())
      optionalAttributes(id)
      words(0, 9)
      for (index, (name, child)) in all.enumerated().dropFirst(start).prefix(2) {
        words(1, 0, UInt32(child))
        results.opaque(name)
        words(0, UInt32(index + 1))
        guard procedure == .READDIRPLUS else { continue }
        if index == 0 { words(0) } else { optionalAttributes(child) }
        optionalHandle(child)
      }
      words(0, start >= all.count - 2 ? 1 : 0)
    case .FSSTAT, .FSINFO, .PATHCONF:
      optionalAttributes(id)
      switch procedure {
      case .FSSTAT: words(0, 6, 0, 5, 0, 4, 0, 3, 0, 2, 0, 1, 0)
      case .FSINFO: words(1024, 512, 1, 1024, 512, 1, 512, 1, 0, 1, 0, 3)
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
    if let other, procedure != 4 {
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
  private mutating func object() throws -> UInt64 { UInt64(try name().last ?? 0) }

  private mutating func handle(_ id: UInt64) {
    results.opaque([UInt8](repeating: UInt8(truncatingIfNeeded: id), count: 64))
  }

  private mutating func optionalHandle(_ id: UInt64) {
    results.bool(!state.omitsOptionalResults)
    if !state.omitsOptionalResults { handle(id) }
  }

  private mutating func attributes(_ id: UInt64) {
    let node = state.nodes[id] ?? Node(type: 1)
    words(node.type, node.mode, 1, 1000, 100, 0, UInt32(node.data.count), 0, 0, 0, 0, 0, 77)
    for value in [id] + node.times + [node.ctime] { results.uint64(value) }
  }

  private mutating func optionalAttributes(_ id: UInt64) {
    results.bool(!state.omitsOptionalResults)
    if !state.omitsOptionalResults { attributes(id) }
  }

  private mutating func wcc(_ id: UInt64, _ before: Node) {
    words(1, 0, UInt32(before.data.count))
    results.uint64(before.times[1])
    results.uint64(before.ctime)
    optionalAttributes(id)
  }

  private mutating func change(_ id: UInt64, _ body: (inout Node) -> Void) {
    guard var node = state.nodes[id] else { return }
    body(&node)
    node.ctime += 1
    state.nodes[id] = node
  }

  private mutating func set(_ id: UInt64) throws {
    let mode = try arguments.bool() ? arguments.uint32() : nil
    for _ in 0..<2 where try arguments.bool() { _ = try arguments.uint32() }
    let size = try arguments.bool() ? Int(arguments.uint64()) : nil
    let times = try (0..<2).map { _ in try arguments.uint32() == 2 ? arguments.uint64() : nil }
    change(id) {
      $0.mode = mode ?? $0.mode
      $0.data = Array($0.data.prefix(size ?? .max))
      $0.times = zip(times, $0.times).map { $0 ?? $1 }
    }
  }
}
