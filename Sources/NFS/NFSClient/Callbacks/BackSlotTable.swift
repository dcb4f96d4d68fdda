import NFSv4
import NIOCore

/// The client's backchannel slots, each with its last sequence ID and cached reply
/// (RFC 8881 §2.10.6.2).
struct BackSlotTable: Sendable {
  /// The number of slots that the client offers in CREATE_SESSION.
  static let slotCount: UInt32 = 16

  private enum State {
    case idle, running
    case replied(ByteBuffer)
  }

  private struct Slot {
    var sequenceid: UInt32 = 0
    var state = State.idle
  }

  /// How to handle a callback.
  enum CallbackAction: Equatable {
    /// The callback is new. Execute it, then call `complete`.
    case run
    /// The callback is a retry. Send this cached reply.
    case replay(ByteBuffer)
  }

  private var slots = Array(repeating: Slot(), count: Int(slotCount))

  /// Checks the slot and sequence ID of a callback.
  /// - Throws: the status with which CB_SEQUENCE fails.
  mutating func begin(slotid: UInt32, sequenceid: UInt32) throws(Nfsstat4) -> CallbackAction {
    guard slotid < Self.slotCount else { throw .NFS4ERR_BADSLOT }
    let index = Int(slotid)
    if sequenceid == slots[index].sequenceid {
      switch slots[index].state {
      case .running: throw .NFS4ERR_DELAY
      case .replied(let reply): return .replay(reply)
      case .idle: throw .NFS4ERR_SEQ_MISORDERED
      }
    }
    guard sequenceid == slots[index].sequenceid &+ 1 else { throw .NFS4ERR_SEQ_MISORDERED }
    if case .running = slots[index].state { throw .NFS4ERR_DELAY }
    slots[index] = Slot(sequenceid: sequenceid, state: .running)
    return .run
  }

  /// Caches the reply for retries.
  mutating func complete(slotid: UInt32, sequenceid: UInt32, reply: ByteBuffer) {
    guard slotid < Self.slotCount, slots[Int(slotid)].sequenceid == sequenceid else { return }
    slots[Int(slotid)].state = .replied(reply)
  }
}
