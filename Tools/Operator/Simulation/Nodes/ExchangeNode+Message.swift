import Availability
import ClusterWire
import GossipCipher
import Membership
import Support
import Swarm

extension ExchangeNode {
  /// A request or reply, with about the size of the daemons' real message. A call has 44 bytes of
  /// RPC header and identifies a file in 68 bytes, including a 44-byte filehandle.
  public enum Message: SimulatedMessage {
    case locate(ExchangeCall, LocateRequest)
    case located(ExchangeCall, LocateReply)
    case fetch(ExchangeCall, FetchRequest)
    /// The reply for one block of a fetch from a peer or from the origin.
    case block(ExchangeCall, BlockKey, storedBytes: Int)
    case refused(ExchangeCall, BlockKey, FetchRefusal)
    case cancel(BlockKey)
    case handoff(BlockFile, [UInt32])
    case status
    case queued(Bool)
    /// A client's READ of a large file at the MDS, and its reply. That has no bytes if peers serve
    /// it.
    case read(BlockKey)
    case data(BlockKey, byteCount: Int)
    /// The sender's load. It is used only when gossip is not simulated.
    case load(MemberLoad)
    /// An unencrypted `Swim` datagram.
    case gossip([UInt8])
    case sync(SyncRequest)
    case synced(SyncResponse)

    /// Whether the message is an RPC call, as opposed to a reply or a datagram.
    var isRequest: Bool {
      switch self {
      case .locate, .fetch, .cancel, .handoff, .status, .read, .sync: true
      case .located, .block, .refused, .queued, .data, .load, .gossip, .synced: false
      }
    }

    public var wireBytes: Int {
      let bytes = plaintextBytes
      if case .gossip = self { return bytes + DatagramCipher.overheadBytes }
      // TLS 1.3 adds 22 bytes to each record of at most 16 KiB (RFC 8446 §5.2).
      return bytes + (bytes + 16383) / 16384 * 22
    }

    private var plaintextBytes: Int {
      switch self {
      case .locate: 128
      case .located: 44
      case .fetch: 128
      case .block(_, _, let storedBytes): storedBytes + 160
      case .refused, .status: 56
      case .cancel, .handoff: 120
      case .queued: 56
      case .read: 260
      case .data(_, let byteCount): byteCount + 260
      case .load: 60
      case .gossip(let bytes): bytes.count
      case .sync(let request): request.encoded.count + 56
      case .synced(let response): response.encoded.count + 56
      }
    }

    public var traceCode: UInt32 {
      switch self {
      case .locate(let call, _), .located(let call, _), .fetch(let call, _),
        .block(let call, _, _), .refused(let call, _, _):
        UInt32(truncatingIfNeeded: call.number)
      case .cancel(let key), .read(let key), .data(let key, _): key.index
      case .handoff(_, let indices): indices.first ?? 0
      case .load(let load): UInt32(clamping: load.capacityBytesPerSecond)
      case .gossip(let bytes): MembershipNode.Message(bytes: bytes).traceCode
      case .status, .queued, .sync, .synced: 0
      }
    }
  }
}
