import ClusterWire
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import XDR

extension RawClient {
  /// What a daemon made of an input.
  enum Outcome {
    case valid, invalid
    /// The input has cost the client its session or its connection.
    case lost
  }

  /// The offset of the operation count in a COMPOUND with an empty tag, call or reply.
  private static let countOffset = 8

  /// Sends an operation count and arbitrary operations, which are valid if all succeed.
  func sendOperations(_ payload: ByteBuffer, inSession: Bool, isCached: Bool) throws -> Outcome {
    var operations = payload
    guard let count = operations.readInteger(as: UInt32.self) else { return .invalid }
    var advanced = session
    var request = advanced.request(cachethis: isCached) { _ in }
    if !inSession { request.moveWriterIndex(to: Self.countOffset + 4) }
    request.setInteger(inSession ? count &+ 1 : count, at: Self.countOffset)
    request.writeImmutableBuffer(operations)
    do {
      connection.setTimeout(.seconds(60))
      let reply = try connection.call(call(request))
      guard reply.status == .success else { return .invalid }
      var results = try CompoundResults(reply.results)
      if inSession {
        _ = try results.next(SEQUENCE.self)
        session = advanced
      }
      return count > 1 && results.status == .NFS4_OK ? .valid : .invalid
    } catch CompoundError.status(let status, _) {
      return status == .NFS4ERR_BADSESSION || status == .NFS4ERR_SEQ_MISORDERED ? .lost : .invalid
    } catch let failure as RawConnection.Failure where failure.isTimeout {
      throw FuzzError("the daemon did not reply to a COMPOUND")
    } catch {
      return .lost
    }
  }

  /// Sends a procedure number and arbitrary arguments, which are valid if a block comes back.
  func callBlockProgram(_ payload: ByteBuffer) -> Outcome {
    var arguments = payload
    guard let procedure = arguments.readInteger(as: UInt32.self) else { return .invalid }
    // Also decode the input as replies, which a compromised member could send to a requester.
    _ = (try? FETCH1res(xdr: arguments), try? LOCATE1res(xdr: arguments))
    _ = try? STATUS1res(xdr: arguments)
    _ = (try? HANDOFF1res(xdr: arguments), try? BORROW1res(xdr: arguments))
    var call = connection.blockCall(.init(rawValue: procedure) ?? .FETCH, arguments)
    call.proc = procedure
    // A timeout is not a failure, because some procedures delay their reply by design. The client
    // reconnects instead, which fails if the daemon hangs.
    connection.setTimeout(.milliseconds(250))
    guard let reply = try? connection.call(call) else { return .lost }
    if case .block = try? FETCH1res(xdr: reply.results) { return .valid }
    return .invalid
  }

  /// Opens the file in the export whose metadata the peer serves.
  /// - Returns: in XDR, the handles of the export and of the file, and the open stateid.
  func openMountedFile() throws -> [ByteBuffer] {
    let directory = try lookup("meta")
    let file = try open("file", in: directory)
    return [directory.xdr, file.handle.xdr, file.stateid.xdr]
  }

  /// Opens the file in the read-only export at the MDS and gets its layout.
  /// - Returns: in XDR, the handles of the writable export, the read-only export and the file; the
  ///   open stateid; the file as the block program names it; and the layout's handle and device.
  func openSampleFile() throws -> [ByteBuffer] {
    let file = try lookup("ro/file")
    let blockFile = BlockFile1(
      fh: file, change: try change(of: file), size: UInt64(FuzzCluster.fileBytes),
      blockBytes: 256 << 10)
    let arguments = OPEN4args(.fh, owner: StateOwner4(clientid: clientid, owner: [1]))
    // Earlier inputs may have left state that conflicts with the open or the layout.
    let stateid = (try? perform(OPEN.self, arguments, on: file).stateid) ?? .anonymous
    let layout = try? layout(of: (file, stateid))
    return [
      try lookup("rw").xdr, try lookup("ro").xdr, file.xdr, stateid.xdr, blockFile.xdr,
      (layout?.file.handle ?? file).xdr, layout?.device.xdr ?? ByteBuffer(),
    ]
  }
}
