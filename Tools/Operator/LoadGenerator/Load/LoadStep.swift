import NFSClient
import NFSv4
import NIOCore
import ONCRPC

/// One request of a load, encoded once as an RPC record, with the offsets of the fields that the
/// loop fills in each time.
public struct LoadStep: Sendable {
  /// The offset of the results after SEQUENCE in a reply. The RPC header, the COMPOUND header and
  /// the SEQUENCE result precede them.
  static let resultsOffset = 24 + 12 + 44
  /// The offset of the data in a reply to SEQUENCE, PUTFH, READ.
  static let dataOffset = resultsOffset + 8 + 16

  let record: [UInt8]
  /// The offset of the session ID. The sequence ID, slot ID and highest slot ID follow it.
  let sessionOffset: Int
  /// The count of the READ, which is the last operation, or nil if there is no READ.
  var readBytes: Int?
  /// The size of the WRITE, which is the last operation, or nil if there is no WRITE.
  var writeBytes: Int?
  /// The offset in the request of the position in the file that is read or written.
  var positionOffset: Int? {
    readBytes != nil ? record.count - 12 : writeBytes.map { record.count - $0 - 16 }
  }
  /// The offset in the reply of a stateid that the turn's next step needs.
  var replyStateidOffset: Int?
  /// The offset in the request at which to insert the stateid from the previous reply.
  var stateidOffset: Int?

  /// - Parameter build: appends the operations after SEQUENCE.
  init(identity: ClientIdentity, _ build: (inout CompoundBuilder) -> Void) {
    var builder = CompoundBuilder(minorversion: identity.minorversion)
    builder.append(
      SEQUENCE.self,
      SEQUENCE4args(
        sessionid: Sessionid4(high: 0, low: 0), sequenceid: 0, slotid: 0, highestSlotid: 0,
        cachethis: false))
    build(&builder)
    let arguments = builder.finish()
    let call = RPCCall(
      xid: 0, prog: NFS4.program, vers: NFS4.version, proc: NFS4.PROC_COMPOUND,
      cred: identity.user, arguments: arguments)
    record = Array(buffer: PlainSocket.marked(call.record))
    // The tag, minor version, operation count and SEQUENCE opcode precede the session ID.
    sessionOffset = record.count - arguments.readableBytes + 16
  }
}

/// The work that a load repeats, and its rate and duration. A turn is one unit of work with one or
/// more requests, such as OPEN followed by CLOSE.
public struct LoadPlan: Sendable {
  /// The access pattern of READs.
  public enum Access: String, CaseIterable, Codable, Sendable {
    case sequential
    case random
  }

  /// The turns. A turn's steps run in order in one slot. Each slot cycles through its own share of
  /// the turns, so no two requests in flight belong to the same turn.
  public var turns: [[LoadStep]]
  public var access = Access.sequential
  /// The size of the file that is read.
  public var fileBytes = 0
  /// The maximum number of concurrent turns per connection, further limited by the session's slots.
  public var slotCount: Int
  public var seconds: Double
  /// The unmeasured warm-up time before `seconds` starts.
  public var warmupSeconds = 0.2
  /// The total turns per second. Latency is measured from each turn's scheduled time, which avoids
  /// coordinated omission. If it is nil, each slot starts its next turn immediately.
  public var rate: Double?
  /// The number of turns after which the load ends early.
  public var turnLimit = Int.max
  /// One in this many replies is compared in full with the local copy.
  public var checkInterval = 16
  /// In a ``TransferLoad``, the number of requests in flight on all connections together. Each turn
  /// then stands for one file.
  var window: Int?
}
