import NFSv4
import NIOCore
import Support
import XDR

/// The tests' NFSv4.1 and NFSv4.2 server, without its network. By default it acts as a filer.
///
/// It shares no code with the product's sessions, so that it can misbehave as other servers do.
struct ScriptedNFSv4Server: Sendable {
  /// The file of a server that has no other. Every name and every filehandle leads to it, and it
  /// has no state: all clients get the same stateids, and any stateid is accepted.
  struct OnlyFile {
    var node: Int
    var handle: NfsFh4
    var open: Stateid4
    var delegation: Stateid4
  }

  /// An open, a delegation, or the locks under an open. Ranges are never split.
  struct State {
    var client: Clientid4
    var node: Int
    var owner: [UInt8]
    var isDelegation = false
    var open: StateidOther?
    var ranges: [ClosedRange<UInt64>] = []
    var isRevoked = false
  }

  /// Whether it enforces the rules of sessions, and tracks backchannels, as the product does.
  var isStrict = false
  /// The pNFS roles, the server owner and the scope that EXCHANGE_ID reports.
  var roles: Exchgid4Flags = []
  var name: [UInt8] = []
  var scope: [UInt8] = []
  var onlyFile: OnlyFile?
  /// The only attributes that it reports, or nil for all.
  var reportedAttributes: Bitmap4?
  var minorversion: UInt32 = 2
  var slotLimit: UInt32 = 2
  var operationLimit: UInt32 = 16
  var transferBytes = 8192
  /// The most that one READ or WRITE really transfers.
  var shortBytes = Int.max
  /// Whether a COMPOUND's READs after the first return wrong bytes, as with Linux 7.2.
  var corruptsLaterReads = true
  /// Whether the first byte of every READ is wrong.
  var corruptsFirstByte = false
  var refusesAnonymous = false
  var cachesReplies = true
  var forcesDelegations = false
  var grantsDelegations = true
  var delegatesTimestamps = false
  /// Whether a listing resumes only with the directory's present cookie verifier, as nfs-ganesha's
  /// does with `UseCookieVerifier`.
  var checksVerifiers = false
  /// Whether attributes need the right to read the object, as with TrueNAS's restricted ACL.
  var guardsAttributes = false
  /// A user whose credential it rejects at the level of RPC.
  var rejectedUser: UInt32?
  /// The highest slot that clients should use, or nil for the session's last.
  var targetSlot: UInt32?
  var hasACLs = true
  /// The names of users and groups. If there are any, it refuses numbers.
  var owners: [UInt32: OwnerName] = [:]
  var expireType: UInt32 = 0
  var leaseSeconds: UInt32 = 600
  /// Errors for the next executions of an operation.
  var errors: [NfsOpnum4: [Nfsstat4]] = [:]
  /// The next reply that contains this operation is lost with its connection.
  var losesReplyTo: NfsOpnum4?
  var dropsSessionsWithReply = false
  /// Whether DESTROY_SESSION must arrive on the connection that was last bound to the session.
  var needsBindingToDestroy = false
  var keepsDestroyedSessions = false
  var isCutOff = false
  /// Corrupts a quarter of the replies.
  var fuzzer: SplitMix64?

  var tree = ScriptedTree()
  var states: [StateidOther: State] = [:]
  var sessions: [Sessionid4: Session] = [:]
  var clients: [[UInt8]: Client] = [:]
  private(set) var executions: [NfsOpnum4: Int] = [:]
  private(set) var requestCount = 0
  /// The slots that clients have used or claimed.
  var claimedSlots: Set<UInt32> = []
  /// The clients that have sent a lone SEQUENCE.
  var renewers: Set<Clientid4> = []
  /// The grace period lasts until these clients have finished reclaiming.
  var awaited: Set<[UInt8]> = []
  private var serial: UInt64 = 0
  private var boot: UInt64 = 1
  private var current = (node: 0, saved: 0, client: Clientid4(0), stateid: Stateid4.invalid)
  /// Whether this COMPOUND has had a READ.
  private var hasRead = false

  var lockedRanges: [ClosedRange<UInt64>] {
    states.values.flatMap(\.ranges).sorted { $0.lowerBound < $1.lowerBound }
  }

  /// Adds an object to the exported directory.
  @discardableResult
  mutating func add(_ name: String, _ node: ScriptedTree.Node = .init()) -> NfsFh4 {
    let index = tree.add(name, node)
    return tree.handle(index)
  }

  /// Returns a number that no client ID, session or stateid has had.
  mutating func nextSerial() -> UInt64 {
    serial += 1
    return serial
  }

  mutating func restart(hasGrace: Bool) {
    let holders = Set(states.values.map(\.client))
    awaited = Set(clients.filter { hasGrace && holders.contains($0.value.id) }.keys)
    clients = [:]
    sessions = [:]
    states = [:]
    boot += 1
  }

  mutating func revokeAll() {
    states = states.mapValues {
      State(client: $0.client, node: $0.node, owner: [], isRevoked: true)
    }
  }

  /// Returns the reply to a COMPOUND, or nil if it is lost.
  mutating func reply(to call: ByteBuffer, on connection: ConnectionID) -> ByteBuffer? {
    requestCount += 1
    let before = executions
    guard !isCutOff, let compound = try? start(call, on: connection),
      var reply = try? finish(compound)
    else { return nil }
    if let opnum = losesReplyTo, executions[opnum] != before[opnum] {
      losesReplyTo = nil
      if dropsSessionsWithReply { sessions = [:] }
      return nil
    }
    guard var random = fuzzer else { return reply }
    defer { fuzzer = random }
    guard random.next() % 4 == 0 else { return reply }
    // Most changes spare SEQUENCE, because they would only cost a connection.
    let words = reply.readableBytes / 4
    let word = Int.random(
      in: (words > 14 && random.next() % 8 > 0 ? 14 : 0)..<words, using: &random)
    if random.next() % 4 == 0 { return reply.getSlice(at: 0, length: word * 4) }
    let values: [UInt32] = [
      0, 1, 2, 10008, 10010, 10025, 1 << 31, .max, UInt32(random.next() >> 32),
    ]
    reply.setInteger(values.randomElement(using: &random) ?? 0, at: word * 4)
    return reply
  }

  /// Runs the first operation of a COMPOUND. `finish` must follow.
  mutating func start(
    _ call: ByteBuffer, on connection: ConnectionID, hook: ScriptedCompound.Hook = { _, _ in nil }
  ) throws -> ScriptedCompound {
    var compound = try ScriptedCompound(call, on: connection)
    let version = compound.header.minorversion
    if version > minorversion || isStrict && version == 0 {
      compound.status = .NFS4ERR_MINOR_VERS_MISMATCH
    }
    if compound.hasMore { try step(&compound, hook) }
    return compound
  }

  /// Runs the other operations of a COMPOUND, and returns its reply.
  mutating func finish(
    _ compound: ScriptedCompound, hook: ScriptedCompound.Hook = { _, _ in nil }
  ) throws -> ByteBuffer {
    var compound = compound
    current.client = compound.client ?? current.client
    hasRead = false
    while compound.hasMore { try step(&compound, hook) }
    let reply = compound.reply
    if let sequence = compound.sequence { release(sequence, reply: reply) }
    return reply
  }

  private mutating func step(_ compound: inout ScriptedCompound, _ hook: ScriptedCompound.Hook)
    throws
  {
    var opnum = NfsOpnum4.OP_ILLEGAL
    do {
      opnum = NfsOpnum4(rawValue: try compound.input.uint32()) ?? .OP_ILLEGAL
      if let error = errors[opnum]?.first {
        errors[opnum]?.removeFirst()
        throw error
      }
      try checkPosition(of: opnum, in: compound)
      let body = try (hook(opnum, &compound) ?? perform(opnum, in: &compound)).xdr
      if opnum != .OP_SEQUENCE { executions[opnum, default: 0] += 1 }
      try checkRoom(for: body, in: compound)
      compound.append(opnum, .NFS4_OK, body)
    } catch let refusal as ScriptedCompound.Refusal {
      compound.append(opnum, refusal.status, refusal.body)
    } catch let status as Nfsstat4 {
      compound.append(opnum, status, opnum == .OP_SETATTR ? Bitmap4().xdr : ByteBuffer())
    } catch is XDRError where isStrict {
      compound.append(opnum, .NFS4ERR_BADXDR, ByteBuffer())
    }
  }

  private func attributes(of index: Int, _ mask: Bitmap4) throws(Nfsstat4) -> Fattr4 {
    let node = tree.nodes[index]
    if let error = node.refusal, error == .NFS4ERR_MOVED || mask.contains(bit: FATTR4.ACL) {
      throw error
    }
    var all = FileAttributes()
    all.type = node.type
    all.change = tree.changeAttribute(index)
    all.size = UInt64(node.content.count)
    all.fsid = Fsid4(major: node.fsid, minor: 1)
    all.fileid = tree.fileid(index)
    all.filehandle = tree.handle(index)
    all.mode = node.mode
    all.numlinks = node.linkCount
    all.owner = owners[node.uid] ?? .id(node.uid)
    all.ownerGroup = owners[node.gid] ?? .id(node.gid)
    all.timeAccess = node.accessed
    all.timeMetadata = node.changed
    all.timeModify = node.modified
    all.caseInsensitive = false
    if hasACLs { all.acl = acl(of: node) }
    all.fhExpireType = expireType
    all.leaseTime = leaseSeconds
    all.maxread = UInt64(transferBytes)
    all.maxwrite = UInt64(transferBytes)
    all.suppattrExclcreat = Bitmap4()
    all.supportedAttrs = all.present
    if delegatesTimestamps { all.supportedAttrs?.insert(bit: FATTR4.TIME_DELEG_MODIFY) }
    return Fattr4(all, mask: mask.intersection(reportedAttributes ?? mask))
  }

  private func acl(of node: ScriptedTree.Node) -> [Nfsace4] {
    let mask = (node.mode & 4 != 0 ? ACE4.READ_DATA : 0) | (node.mode & 1 != 0 ? ACE4.EXECUTE : 0)
    let others = Nfsace4(type: 0, flag: 0, accessMask: mask, who: Array("EVERYONE@".utf8))
    let denial = node.deniedUser.map {
      [Nfsace4(type: 1, flag: 0, accessMask: 0x1f_01ff, who: Array("\($0)".utf8))]
    }
    return (denial ?? []) + Array(repeating: others, count: node.aclCount)
  }

  /// Decodes the attributes that a call sets, and makes their owners numeric.
  private func decode(_ values: Fattr4) throws -> FileAttributes {
    func number(_ name: OwnerName) throws(Nfsstat4) -> OwnerName {
      guard !owners.isEmpty else { return name }
      guard let id = owners.first(where: { $0.value == name })?.key else { throw .NFS4ERR_BADOWNER }
      return .id(id)
    }
    var new = try FileAttributes(decoding: values)
    new.owner = try new.owner.map(number)
    new.ownerGroup = try new.ownerGroup.map(number)
    return new
  }

  private func check(_ stateid: Stateid4) throws(Nfsstat4) {
    if onlyFile != nil || stateid == .anonymous && !refusesAnonymous { return }
    guard let state = states[stateid.other], state.client == current.client else {
      throw .NFS4ERR_BAD_STATEID
    }
    if state.isRevoked { throw .NFS4ERR_ADMIN_REVOKED }
  }

  private func checkGrace(reclaims: Bool) throws(Nfsstat4) {
    if reclaims == awaited.isEmpty { throw reclaims ? .NFS4ERR_NO_GRACE : .NFS4ERR_GRACE }
  }

  private mutating func stateid(for new: State) -> Stateid4 {
    if let onlyFile { return new.isDelegation ? onlyFile.delegation : onlyFile.open }
    let old = states.first {
      ($1.client, $1.node, $1.owner, $1.open) == (new.client, new.node, new.owner, new.open)
    }
    let serial = nextSerial()
    let other = old?.key ?? StateidOther(high: serial, low: 1)
    states[other] = old?.value ?? new
    return Stateid4(seqid: 1, other: other)
  }

  private mutating func checkConflict(_ offset: UInt64, _ length: UInt64, owner: [UInt8]) throws
    -> ClosedRange<UInt64>
  {
    let range = offset...(length == .max ? .max : offset + length - 1)
    let others = states.values.filter {
      $0.node == current.node && ($0.client, $0.owner) != (current.client, owner)
    }
    guard let found = others.flatMap(\.ranges).first(where: range.overlaps) else { return range }
    let denial =
      LOCK4denied(
        offset: found.lowerBound, length: found.upperBound &- found.lowerBound &+ 1,
        locktype: .WRITE_LT, owner: .init(clientid: 0, owner: [])
      )
    throw ScriptedCompound.Refusal(status: .NFS4ERR_DENIED, body: denial.xdr)
  }

  /// Runs a change of the current directory.
  private mutating func changing(_ body: (inout ScriptedTree, _ directory: Int) throws -> Int)
    rethrows -> ChangeInfo4
  {
    let (directory, before) = (current.node, tree.changeAttribute(current.node))
    current.node = try body(&tree, directory)
    return ChangeInfo4(atomic: true, before: before, after: tree.changeAttribute(directory))
  }

  private mutating func open(_ arguments: OPEN4args) throws -> OPEN4resok {
    try checkGrace(reclaims: arguments.claim == .previous(.OPEN_DELEGATE_NONE))
    var info = ChangeInfo4(atomic: false, before: 0, after: 0)
    var new = FileAttributes()
    if let onlyFile {
      current.node = onlyFile.node
    } else if case .null(let name) = arguments.claim {
      var verifier: Verifier4?
      if case .create(.guarded(let values)) = arguments.openhow { new = try decode(values) }
      if case .create(.exclusive41(let how)) = arguments.openhow {
        guard how.attrs.attrmask.isEmpty else { throw Nfsstat4.NFS4ERR_INVAL }
        verifier = how.verf
      }
      if let old = try? tree.lookup(name, in: current.node), verifier != nil,
        tree.nodes[old].verifier == verifier
      {
        current.node = old
      } else {
        info = try changing { try $0.create(name, .NF4REG, new, in: $1) }
        tree.nodes[current.node].verifier = verifier
      }
    } else if arguments.claim == .fh {
      let access = arguments.shareAccess
      try tree.require((access & 1) << 2 | access & 2, to: current.node)
    }
    var state = State(client: current.client, node: current.node, owner: arguments.owner.owner)
    current.stateid = stateid(for: state)
    var delegation = OpenDelegation4.none
    let isWanted = arguments.shareAccess & 0xFF00 == OPEN4.SHARE_ACCESS_WANT_READ_DELEG
    if forcesDelegations || isWanted && grantsDelegations {
      state.owner = [0]
      state.isDelegation = true
      let ace = Nfsace4(type: 0, flag: 0, accessMask: 0, who: [])
      delegation = .read(.init(stateid: stateid(for: state), recall: false, permissions: ace))
    }
    return OPEN4resok(
      stateid: current.stateid, cinfo: info, rflags: 0, attrset: new.present, delegation: delegation
    )
  }

  private mutating func perform(_ opnum: NfsOpnum4, in compound: inout ScriptedCompound) throws
    -> any XDRCodable
  {
    switch opnum {
    case .OP_SEQUENCE: return try sequence(&compound)
    case .OP_EXCHANGE_ID: return try exchangeId(EXCHANGE_ID4args(from: &compound.input))
    case .OP_CREATE_SESSION:
      return try createSession(CREATE_SESSION4args(from: &compound.input), on: compound.connection)
    case .OP_BIND_CONN_TO_SESSION:
      return try bind(compound.connection, BIND_CONN_TO_SESSION4args(from: &compound.input))
    case .OP_DESTROY_SESSION: try destroySession(Sessionid4(from: &compound.input), in: compound)
    case .OP_DESTROY_CLIENTID: try destroyClient(compound.input.uint64())
    case .OP_RECLAIM_COMPLETE:
      try completeReclaims(of: current.client, isOfOneFileSystem: compound.input.bool())
    default: return try performOnFile(opnum, &compound.input)
    }
    return Void4()
  }

  private mutating func performOnFile(_ opnum: NfsOpnum4, _ input: inout XDRDecoder) throws
    -> any XDRCodable
  {
    switch opnum {
    case .OP_PUTROOTFH: current.node = onlyFile?.node ?? 0
    case .OP_PUTFH:
      let handle = try NfsFh4(from: &input)
      current.node =
        try onlyFile?.node
        ?? tree.index(of: handle) { node in states.values.contains { $0.node == node } }
    case .OP_SAVEFH: current.saved = current.node
    case .OP_GETFH:
      _ = try attributes(of: current.node, Bitmap4())
      return onlyFile?.handle ?? tree.handle(current.node)
    case .OP_LOOKUP:
      let name = try input.bytes(limit: 255)
      current.node = try onlyFile?.node ?? tree.lookup(name, in: current.node)
    case .OP_LOOKUPP: current.node = try tree.lookup(Array("..".utf8), in: current.node)
    case .OP_READLINK: return READLINK4resok(link: tree.nodes[current.node].content)
    case .OP_GETATTR:
      if guardsAttributes { try tree.require(4, to: current.node) }
      return try attributes(of: current.node, Bitmap4(from: &input))
    case .OP_ACCESS:
      let asked = try ACCESS4args(from: &input).access
      return ACCESS4resok(
        supported: asked, access: asked.intersection(tree.access(to: current.node)))
    case .OP_SETATTR:
      let arguments = try SETATTR4args(from: &input)
      let new = try decode(arguments.objAttributes)
      if new.size != nil { try check(arguments.stateid) }
      try tree.set(new, of: current.node)
      return new.present
    case .OP_READDIR:
      let arguments = try READDIR4args(from: &input)
      let verifier = checksVerifiers ? tree.changeAttribute(current.node) : 5
      guard !checksVerifiers || arguments.cookie == 0 || arguments.cookieverf == verifier else {
        throw Nfsstat4.NFS4ERR_BAD_COOKIE
      }
      let all = try tree.list(current.node).filter { $0.cookie > arguments.cookie }
      let entries = all.prefix(8).map { name, node, cookie in
        var failed = FileAttributes()
        var values: Fattr4?
        do throws(Nfsstat4) { values = try attributes(of: node, arguments.attrRequest) } catch {
          failed.rdattrError = error
        }
        return Entry4(cookie: cookie, name: name, attrs: values ?? Fattr4(failed))
      }
      return READDIR4resok(cookieverf: verifier, entries: entries, eof: all.count <= 8)
    case .OP_CREATE:
      let arguments = try CREATE4args(from: &input)
      let new = try decode(arguments.createattrs)
      let info = try changing {
        guard case .lnk(let text) = arguments.objtype else {
          return try $0.create(arguments.objname, .NF4DIR, new, in: $1)
        }
        return try $0.create(arguments.objname, .NF4LNK, new, data: text, in: $1)
      }
      return CREATE4resok(cinfo: info, attrset: new.present)
    case .OP_REMOVE:
      return try changing {
        try $0.remove(input.bytes(limit: 255), in: $1)
        return $1
      }
    case .OP_LINK:
      return try changing { [saved = current.saved] in
        try $0.link(saved, as: input.bytes(limit: 255), in: $1)
        return $1
      }
    case .OP_RENAME:
      let arguments = try RENAME4args(from: &input)
      let (source, before) = (current.saved, tree.changeAttribute(current.saved))
      let target = try changing {
        try $0.rename(arguments.oldname, in: source, to: arguments.newname, in: $1)
        return $1
      }
      return RENAME4resok(
        sourceCinfo: .init(atomic: true, before: before, after: tree.changeAttribute(source)),
        targetCinfo: target)
    case .OP_OPEN: return try open(OPEN4args(from: &input))
    case .OP_CLOSE:
      var stateid = try CLOSE4args(from: &input).openStateid
      if stateid == .current { stateid = current.stateid }
      try check(stateid)
      if states.values.contains(where: { $0.open == stateid.other && !$0.ranges.isEmpty }) {
        throw Nfsstat4.NFS4ERR_LOCKS_HELD
      }
      states = states.filter { $0 != stateid.other && $1.open != stateid.other }
      return Stateid4.invalid
    case .OP_DELEGRETURN, .OP_FREE_STATEID: states[try Stateid4(from: &input).other] = nil
    case .OP_TEST_STATEID:
      return TEST_STATEID4resok(
        statusCodes: try TEST_STATEID4args(from: &input).stateids.map { stateid in
          do throws(Nfsstat4) { try check(stateid) } catch { return error }
          return .NFS4_OK
        })
    case .OP_READ:
      let arguments = try READ4args(from: &input)
      try check(arguments.stateid)
      guard arguments.count <= transferBytes else { throw Nfsstat4.NFS4ERR_INVAL }
      let (data, isEnd) = try tree.read(
        current.node, at: arguments.offset, count: min(Int(arguments.count), shortBytes))
      let isLater = exchange(&hasRead, with: true)
      var bytes = isLater && corruptsLaterReads ? data.map { ~$0 } : Array(data)
      if corruptsFirstByte, !bytes.isEmpty { bytes[0] ^= 1 }
      return READ4resok(eof: isEnd, data: [ByteBuffer(bytes: bytes)])
    case .OP_WRITE:
      let arguments = try WRITE4args(from: &input)
      try check(arguments.stateid)
      guard arguments.data.readableBytes <= transferBytes else { throw Nfsstat4.NFS4ERR_INVAL }
      let data = Array(Array(buffer: arguments.data).prefix(shortBytes))
      try tree.write(data, to: current.node, at: Int(arguments.offset))
      return WRITE4resok(count: UInt32(data.count), committed: arguments.stable, writeverf: boot)
    case .OP_COMMIT:
      _ = try COMMIT4args(from: &input)
      return COMMIT4resok(writeverf: boot)
    case .OP_LOCK:
      let arguments = try LOCK4args(from: &input)
      try checkGrace(reclaims: arguments.reclaim)
      var state = State(client: current.client, node: current.node, owner: [])
      switch arguments.locker {
      case .openOwner(let new):
        try check(new.openStateid)
        state.owner = new.lockOwner.owner
        state.open = new.openStateid.other
      case .lockOwner(let old):
        try check(old.lockStateid)
        state = states[old.lockStateid.other] ?? state
      }
      let range = try checkConflict(arguments.offset, arguments.length, owner: state.owner)
      let stateid = stateid(for: state)
      states[stateid.other]?.ranges.append(range)
      return stateid
    case .OP_LOCKT:
      let arguments = try LOCKT4args(from: &input)
      try checkGrace(reclaims: false)
      _ = try checkConflict(arguments.offset, arguments.length, owner: arguments.owner.owner)
    case .OP_LOCKU:
      let arguments = try LOCKU4args(from: &input)
      try check(arguments.lockStateid)
      states[arguments.lockStateid.other]?.ranges.removeAll {
        $0.lowerBound >= arguments.offset && $0.upperBound - arguments.offset <= arguments.length
      }
      return arguments.lockStateid
    default: throw Nfsstat4.NFS4ERR_NOTSUPP
    }
    return Void4()
  }
}
