import Contents
import GossipCipher
import Membership
import Support
import Swarm

extension ExchangeNode {
  /// A request or reply, with about the size of the daemons' real message. A call has 44 bytes of
  /// RPC header and an allowance of 40 for transport security, and identifies a file in 68 bytes,
  /// including a 44-byte filehandle.
  public enum Message: SimulatedMessage {
    case locate(ExchangeCall, LocateRequest)
    case located(ExchangeCall, LocateReply)
    case take(ExchangeCall, FetchRequest)
    case readOrigin(ExchangeCall, OriginRequest)
    /// A block, in reply to a fetch from a peer or from the origin.
    case block(ExchangeCall, BlockKey, storedBytes: Int)
    case refused(ExchangeCall, FetchRefusal)
    case elsewhere(ExchangeCall, MemberID)
    case busy(ExchangeCall)
    case cancel(BlockKey)
    case prioritize(BlockKey)
    case deadlockProbe(BlockKey, MemberID)
    case status(ExchangeCall)
    case progress(ExchangeCall, UInt64)
    /// An NFS call that only the MDS can answer, and its reply.
    case nfsCall, nfsReply
    /// The sender's load. It is used only when gossip is not simulated.
    case load(MemberLoad)
    /// An unencrypted `Swim` datagram.
    case gossip([UInt8])
    case sync(AntiEntropyRequest)
    case synced(AntiEntropyResponse)

    /// Whether the message is an RPC call, as opposed to a reply or a datagram.
    var isRequest: Bool {
      switch self {
      case .locate, .take, .readOrigin, .cancel, .prioritize, .deadlockProbe, .status, .nfsCall,
        .sync:
        true
      case .located, .block, .refused, .elsewhere, .busy, .progress, .nfsReply, .load, .gossip,
        .synced:
        false
      }
    }

    public var wireBytes: Int {
      switch self {
      case .locate: 168
      case .located: 84
      case .take, .readOrigin: 168
      case .block(_, _, let storedBytes): storedBytes + 200
      case .refused, .elsewhere, .busy, .status: 96
      case .cancel, .prioritize, .deadlockProbe: 160
      case .progress: 96
      case .nfsCall, .nfsReply: 300
      case .load: 100
      case .gossip(let bytes): bytes.count + DatagramCipher.overheadBytes
      case .sync(let request): request.encoded.count + 96
      case .synced(let response): response.encoded.count + 96
      }
    }

    public var traceCode: UInt32 {
      switch self {
      case .locate(let call, _), .located(let call, _), .take(let call, _),
        .readOrigin(let call, _), .block(let call, _, _), .refused(let call, _),
        .elsewhere(let call, _), .busy(let call), .status(let call), .progress(let call, _):
        UInt32(truncatingIfNeeded: call)
      case .cancel(let key), .prioritize(let key), .deadlockProbe(let key, _): key.index
      case .load(let load): UInt32(clamping: load.capacityBytesPerSecond)
      case .gossip(let bytes): MembershipNode.Message(bytes: bytes).traceCode
      case .nfsCall, .nfsReply, .sync, .synced: 0
      }
    }
  }
}
