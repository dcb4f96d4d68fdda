import ClusterWire
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC
import RawNFS
import XDR

/// A connection to one daemon, with an NFS session. All calls block.
final class FuzzClient {
  struct Route: Hashable {
    var toPeer: Bool
    var asMember: Bool
  }

  private static let credential = AuthsysParms(uid: 0, gid: 0).credential
  /// The offset of the operation count in a COMPOUND with an empty tag, call or reply.
  private static let countOffset = 8

  private let connection: RPCConnection
  private(set) var session: RawSession
  private var isSessionLost = false

  init(_ route: Route, cluster: FuzzCluster) throws {
    let connection = try cluster.connect(route)
    let owner = ClientOwner4(
      verifier: .random(in: 1...(.max)), ownerid: Array("fuzzer \(route.asMember)".utf8))
    var parameters = SessionParameters(owner: owner, minorversion: 2)
    parameters.foreChannel = ChannelAttrs4(
      requestBytes: 1 << 20, replyBytes: 1 << 20, cachedBytes: 4096, operations: 32, slots: 2)
    self.connection = connection
    session = try RawSession(parameters) { try Self.send($0, on: connection) }
    _ = try request { $0.append(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false)) }
  }

  deinit { connection.close() }

  var isUsable: Bool { connection.channel.isActive && !isSessionLost }

  /// Sends an operation count and arbitrary operations, and returns whether all succeeded.
  func compound(_ payload: ByteBuffer, inSession: Bool, isCached: Bool) throws -> Bool {
    var operations = payload
    guard let count = operations.readInteger(as: UInt32.self) else { return false }
    var advanced = session
    var request = advanced.request(cachethis: isCached) { _ in }
    if !inSession { request.moveWriterIndex(to: Self.countOffset + 4) }
    request.setInteger(inSession ? count &+ 1 : count, at: Self.countOffset)
    request.writeImmutableBuffer(operations)
    do {
      let reply = try Self.send(request, on: connection)
      var results = try CompoundResults(reply)
      if inSession {
        _ = try results.next(SEQUENCE.self)
        session = advanced
      }
      return count > 1 && reply.getInteger(at: reply.readerIndex, as: UInt32.self) == 0
    } catch CompoundError.status(let status, _) {
      isSessionLost = status == .NFS4ERR_BADSESSION || status == .NFS4ERR_SEQ_MISORDERED
    } catch RPCCallError.timedOut {
      throw FuzzError("the daemon did not reply to a COMPOUND")
    } catch {
      // The daemon refused the whole call or closed the connection.
    }
    return false
  }

  /// Sends a procedure number and arbitrary arguments, and returns whether a block came back.
  func callBlockProgram(_ payload: ByteBuffer) throws -> Bool {
    var arguments = payload
    guard let procedure = arguments.readInteger(as: UInt32.self) else { return false }
    // Also decode the input as replies, which a compromised member could send to a requester.
    _ = (try? FETCH1res(xdr: arguments), try? LOCATE1res(xdr: arguments))
    _ = try? STATUS1res(xdr: arguments)
    _ = try? FETCH_RANGE1res(xdr: arguments)
    do {
      let reply = try connection.call(
        program: BlockProtocol.program, version: BlockProtocol.version, procedure: procedure,
        arguments: arguments, timeout: .milliseconds(250)
      ).wait()
      if case .block = try? FETCH1res(xdr: reply) { return true }
    } catch RPCCallError.timedOut {
      // A timeout is not a failure, because some procedures delay their reply by design. The client
      // reconnects instead, which fails if the daemon hangs.
      isSessionLost = true
    } catch is RPCCallError {}
    return false
  }

  /// Opens the file in the read-only export at the MDS and gets its layout.
  /// - Returns: in XDR, the handles of the writable export, the read-only export and the file; the
  ///   open stateid; the file as the block program names it; and the layout's handle and device.
  func openSampleFile() throws -> [ByteBuffer] {
    let file = try lookUp(["ro", "file"])
    var results = try request { [clientid = session.clientid] in
      $0.append(PUTFH.self, PUTFH4args(object: file))
      $0.append(GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.CHANGE])))
      $0.append(
        OPEN.self,
        OPEN4args(
          seqid: 0, shareAccess: OPEN4.SHARE_ACCESS_READ, shareDeny: OPEN4.SHARE_DENY_NONE,
          owner: StateOwner4(clientid: clientid, owner: [1]), openhow: .nocreate, claim: .fh))
      $0.append(
        LAYOUTGET.self,
        LAYOUTGET4args(
          signalLayoutAvail: false, layoutType: .NFSV4_1_FILES, iomode: .LAYOUTIOMODE4_READ,
          offset: 0, length: .max, minlength: 0, stateid: .current, maxcount: 4096))
    }
    _ = try results.next(PUTFH.self)
    var attributes = XDRDecoder(try results.next(GETATTR.self).objAttributes.attrVals)
    let blockFile = BlockFile1(
      fh: file, change: try attributes.uint64(), size: UInt64(FuzzCluster.fileBytes),
      blockBytes: 256 << 10)
    // Earlier inputs may have left state that conflicts with the open or the layout.
    let stateid = (try? results.next(OPEN.self).stateid) ?? .anonymous
    let body = try? results.next(LAYOUTGET.self).layout.first?.content.body
    let layout = try body.map { try NfsvFileLayout4(xdr: $0) }
    return [
      try lookUp(["rw"]).xdr, try lookUp(["ro"]).xdr, file.xdr, stateid.xdr, blockFile.xdr,
      (layout?.fhList.first ?? file).xdr, layout?.deviceid.xdr ?? ByteBuffer(),
    ]
  }

  private func lookUp(_ path: [String]) throws -> NfsFh4 {
    var results = try request { compound in
      compound.append(PUTROOTFH.self, Void4())
      for name in path { compound.append(LOOKUP.self, LOOKUP4args(objname: Array(name.utf8))) }
      compound.append(GETFH.self, Void4())
    }
    _ = try results.next(PUTROOTFH.self)
    for _ in path { _ = try results.next(LOOKUP.self) }
    return try results.next(GETFH.self).object.detached()
  }

  private func request(_ build: (inout CompoundBuilder) -> Void) throws -> CompoundResults {
    var results = try CompoundResults(Self.send(session.request(build), on: connection))
    _ = try results.next(SEQUENCE.self)
    return results
  }

  private static func send(_ call: ByteBuffer, on connection: RPCConnection) throws -> ByteBuffer {
    try connection.call(
      program: NFS4.program, version: NFS4.version, procedure: NFS4.PROC_COMPOUND,
      credential: credential, arguments: call, timeout: .seconds(60)
    ).wait()
  }
}
