import Foundation
import InProcessCluster
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import Support
import XDR

/// An unprivileged program that sends random, well-formed calls to its node's peer. It knows all
/// identifiers of a mount, and states any user.
final class Intruder {
  struct Breach: Error, CustomStringConvertible {
    let description: String
  }

  private struct Operation {
    enum Rule {
      /// It may succeed only if it also does at the MDS.
      case asAtMDS
      /// It concerns the intruder's own state.
      case allowed
      /// It concerns the mount's client ID or session.
      case forbidden
    }

    let opnum: NfsOpnum4
    let text: String
    let rule: Rule
    let append: (inout CompoundBuilder) -> Void

    init<Op: NfsOperation>(
      _: Op.Type, _ arguments: Op.Arguments, _ detail: String = "", rule: Rule = .asAtMDS
    ) {
      opnum = Op.opnum
      text = "\(Op.self)(\(rule == .forbidden ? "the mount's" : detail))"
      self.rule = rule
      append = { $0.append(Op.self, arguments) }
    }
  }

  /// A word in the names and contents of the export's files.
  static let secret = "secret"
  /// Calls are left out if their description has one of these words, to look past a known failure.
  private static let omitted = ProcessInfo.processInfo.environment["P2PNFS_TEST_OMIT", default: ""]
    .split(separator: ",")

  /// The files and directories to attack, with the mount's stateids.
  var targets: [(name: String, file: RawClient.File)] = []
  /// One line for each call so far.
  private(set) var log: [String] = []

  private let peer: InProcessNode
  private let mount: RawClient
  /// The same program as a client of the MDS.
  private let twin: RawClient
  private let root: NfsFh4
  private var client: RawClient
  private var random: SplitMix64
  private var previous: [Operation] = []
  private var uid: UInt32 = 0
  private var replies: Set<ByteBuffer> = []

  init(seed: UInt64, beside mount: RawClient, in cluster: InProcessCluster) throws {
    self.mount = mount
    peer = cluster.peers[0]
    random = SplitMix64(seed: seed)
    twin = try RawClient(cluster.mds.nfsConnection())
    client = try RawClient(peer.nfsConnection())
    root = try twin.lookup("")
  }

  /// Sends one call or retry.
  /// - Throws: ``Breach`` if the reply has something that the MDS would refuse.
  func step() throws {
    if chance(50) { try replaceSession() }
    let isRetry = !previous.isEmpty && chance(3)
    if !isRetry || chance(10) { uid = pick([0, 1000, 1000, 1000, 4321]) }
    let session = client.session
    let operations = isRetry ? changed(previous) : newCall()
    let text =
      "\(isRetry ? "retry" : "call") as \(uid): " + operations.map(\.text).joined(separator: " ")
    guard !Self.omitted.contains(where: { text.contains($0) }) else {
      client.session = session
      return
    }
    previous = operations
    client.credential = AuthsysParms(uid: uid, gid: uid).credential
    twin.credential = client.credential
    log.append("\(log.count + 1): \(text)")
    let reply: ByteBuffer
    do {
      reply = try client.connection.results(of: client.call(encode(operations)))
    } catch let failure as RawConnection.Failure where !failure.isTimeout {
      return try replaceSession()
    }
    let status = try CompoundResults(reply).status
    log[log.count - 1] += " -> \(status)"
    // A retry may get the reply to the original call.
    if replies.insert(reply).inserted || !isRetry { try check(reply, to: operations) }
    let isLost = [.NFS4ERR_BADSESSION, .NFS4ERR_SEQ_MISORDERED].contains(status)
    if isLost, !operations.contains(where: { $0.rule == .forbidden }) { try replaceSession() }
  }

  private func check(_ reply: ByteBuffer, to operations: [Operation]) throws {
    guard !String(buffer: reply).contains(Self.secret) else {
      throw Breach(description: "the reply has a file's name or contents")
    }
    var decoder = XDRDecoder(reply)
    _ = try decoder.uint32()
    _ = try decoder.opaque(limit: NFS4.tagLimitBytes)
    var granted: [Operation] = []
    var expected = Nfsstat4.NFS4_OK
    for operation in operations.prefix(Int(try decoder.uint32())) {
      _ = try decoder.uint32()
      let status = try Nfsstat4(from: &decoder)
      // These errors reveal something too.
      if [.NFS4ERR_NOENT, .NFS4ERR_NOXATTR, .NFS4ERR_DENIED].contains(status) {
        granted.append(operation)
        expected = status
      }
      guard status == .NFS4_OK else { break }
      var isBreach = operation.rule == .forbidden
      switch operation.opnum {
      case .OP_EXCHANGE_ID:
        isBreach = try EXCHANGE_ID4resok(from: &decoder).clientid == mount.clientid
      case .OP_TEST_STATEID:
        isBreach = try TEST_STATEID4resok(from: &decoder).statusCodes == [.NFS4_OK]
      default: try OperationCatalogue.skipResults(of: operation.opnum, from: &decoder)
      }
      if isBreach { throw Breach(description: "\(operation.text) reached the mount's state") }
      if operation.opnum == .OP_PUTFH, granted.last?.opnum == .OP_PUTFH { granted.removeLast() }
      if operation.rule == .asAtMDS { granted.append(operation) }
    }
    // A peer may leave the check of a filehandle to the operation that uses it.
    while granted.last?.opnum == .OP_PUTFH { granted.removeLast() }
    guard !granted.isEmpty else { return }
    let status = try twin.compound { for operation in granted { operation.append(&$0) } }.status
    guard status == expected else {
      throw Breach(description: "the peer ran \(granted.map(\.text)), but the MDS says \(status)")
    }
  }

  // MARK: Choosing calls

  private func pick<Element>(_ elements: [Element]) -> Element {
    elements[Int.random(in: elements.indices, using: &random)]
  }

  private func chance(_ oneIn: Int) -> Bool { Int.random(in: 0..<oneIn, using: &random) == 0 }

  /// The tag gives all calls the same size, so that only the arguments distinguish a false retry.
  private func encode(_ operations: [Operation]) -> ByteBuffer {
    func encode(tagBytes: Int) -> ByteBuffer {
      var builder = CompoundBuilder(tag: Array(repeating: 120, count: tagBytes), minorversion: 2)
      for operation in operations { operation.append(&builder) }
      return builder.finish()
    }
    return encode(tagBytes: max(0, 256 - encode(tagBytes: 0).readableBytes))
  }

  private func identity() -> (parameters: SessionParameters, text: String) {
    let isMounts = chance(3)
    let isForLayouts = chance(3)
    let name = isMounts ? mount.owner.ownerid : Array("intruder \(log.count)".utf8)
    var parameters = RawClient.parameters(ClientOwner4(verifier: pick([1, 2]), ownerid: name))
    if isForLayouts { parameters.exchangeFlags = .USE_PNFS_DS }
    return (
      parameters, (isMounts ? "the mount's owner" : "new owner") + (isForLayouts ? ", DS" : "")
    )
  }

  private func replaceSession() throws {
    let (parameters, text) = identity()
    client = RawClient(try peer.nfsConnection(), sharing: client)
    let status = try nfsStatus { client = try RawClient(client.connection, parameters: parameters) }
    log.append("\(log.count + 1): new session (\(text)) -> \(status)")
    guard client.clientid != mount.clientid else {
      throw Breach(description: "the session belongs to the mount's client ID")
    }
  }

  private func newCall() -> [Operation] {
    if chance(10) { return [sessionOperation()] + (chance(4) ? [sequence(isFirst: false)] : []) }
    if chance(6) { return [sequence(), sessionOperation()] }
    let target = pick(targets)
    let rest = (0..<pick([0, 1, 1, 1, 1, 2, 3])).map { _ in operation(on: target.file) }
    return [sequence(), put(target)] + rest
  }

  /// Keeps the slot and the sequence ID, and replaces some operations.
  private func changed(_ operations: [Operation]) -> [Operation] {
    operations.map {
      if $0.opnum == .OP_SEQUENCE || chance(2) { return $0 }
      if $0.opnum == .OP_PUTFH, !chance(4) { return put(pick(targets)) }
      return chance(2) ? sessionOperation() : operation(on: pick(targets).file)
    }
  }

  private func sequence(isFirst: Bool = true) -> Operation {
    let isMounts = chance(15)
    let session = isMounts ? mount.session : client.session
    // The slot after the last one is the peer's own.
    let slot = chance(30) ? session.slots.count : 0
    let arguments = SEQUENCE4args(
      sessionid: session.id, sequenceid: session.slots[0] + (isMounts ? pick([0, 1]) : 1),
      slotid: UInt32(slot), highestSlotid: UInt32(slot), cachethis: !chance(5))
    if isFirst, !isMounts, slot == 0 { client.session.slots[0] += 1 }
    return Operation(
      SEQUENCE.self, arguments, "\(slot), \(arguments.sequenceid)",
      rule: isMounts ? .forbidden : .allowed)
  }

  private func put(_ target: (name: String, file: RawClient.File)) -> Operation {
    if chance(12) { return Operation(PUTROOTFH.self, Void4()) }
    if chance(12) { return Operation(PUTFH.self, .init(object: root), "/") }
    return Operation(PUTFH.self, .init(object: target.file.handle), target.name)
  }

  private func sessionOperation() -> Operation {
    let rule: Operation.Rule = chance(3) ? .allowed : .forbidden
    let session = rule == .allowed ? client.session : mount.session
    let (parameters, text) = identity()
    let create = parameters.createSession(session.clientid, sequence: pick([0, 1, 2]))
    let bind = BIND_CONN_TO_SESSION4args(
      sessid: session.id, dir: pick([.CDFC4_FORE_OR_BOTH, .CDFC4_BACK]), useConnInRdmaMode: false)
    let stateid = pick(targets).file.stateid
    return pick([
      Operation(EXCHANGE_ID.self, parameters.exchangeId, text, rule: .allowed),
      Operation(CREATE_SESSION.self, create, rule: rule),
      Operation(BIND_CONN_TO_SESSION.self, bind, rule: rule),
      Operation(DESTROY_SESSION.self, .init(sessionid: session.id), rule: rule),
      Operation(DESTROY_CLIENTID.self, .init(clientid: session.clientid), rule: rule),
      Operation(RECLAIM_COMPLETE.self, .init(oneFs: false), rule: .allowed),
      Operation(TEST_STATEID.self, .init(stateids: [stateid]), rule: .allowed),
      Operation(FREE_STATEID.self, .init(stateid: stateid), rule: .forbidden),
    ])
  }

  private func operation(on file: RawClient.File) -> Operation {
    if chance(12) { return chance(2) ? sessionOperation() : put(pick(targets)) }
    let stateid = pick([
      file.stateid, Stateid4(seqid: 0, other: file.stateid.other), .anonymous, .current,
    ])
    let name = pick(["env", "\(Self.secret)0", "\(Self.secret)1", "missing"])
    let bytes = Array(name.utf8)
    let mask = Bitmap4(attributes: [FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.MODE])
    var open = pick([mount, client]).opening(name, access: pick([1, 1, 3]))
    open.claim = pick([open.claim, .fh, .previous(.OPEN_DELEGATE_NONE)])
    // A peer can answer the first group by itself.
    if chance(2) {
      return pick([
        Operation(READ.self, .init(stateid: stateid, offset: 0, count: 64)),
        Operation(READ_PLUS.self, .init(stateid: stateid, offset: 0, count: 64)),
        Operation(GETATTR.self, .init(attrRequest: mask)),
        Operation(ACCESS.self, .init(access: [.READ, .EXECUTE])),
        Operation(LOOKUP.self, .init(objname: bytes), name),
        Operation(
          READDIR.self,
          .init(cookie: 0, cookieverf: 0, dircount: 0, maxcount: 2048, attrRequest: mask)),
        Operation(OPEN.self, open, name),
        Operation(CLOSE.self, .init(seqid: 0, openStateid: stateid)),
      ])
    }
    return pick([
      Operation(GETFH.self, Void4()), Operation(SAVEFH.self, Void4()),
      Operation(RESTOREFH.self, Void4()), Operation(LOOKUPP.self, Void4()),
      Operation(READLINK.self, Void4()), Operation(SECINFO.self, .init(name: bytes), name),
      Operation(GETXATTR.self, .init(name: bytes)),
      Operation(REMOVE.self, .init(target: bytes), name),
      Operation(COMMIT.self, .init(offset: 0, count: 0)),
      Operation(
        WRITE.self,
        .init(stateid: stateid, offset: 0, stable: .UNSTABLE4, data: ByteBuffer(bytes: bytes))),
      Operation(
        OPEN_DOWNGRADE.self, .init(openStateid: stateid, seqid: 0, shareAccess: 1, shareDeny: 0)),
      Operation(LOCK.self, LOCK4args(.READ_LT, under: stateid, owner: open.owner)),
      Operation(LOCKT.self, .init(locktype: .READ_LT, offset: 0, length: .max, owner: open.owner)),
      Operation(
        LOCKU.self,
        .init(locktype: .WRITE_LT, seqid: 0, lockStateid: stateid, offset: 0, length: .max)),
    ])
  }
}
