import NFSv4
import NIOCore

/// How one transmission of a request ended, as far as the session is concerned.
public enum CallOutcome: Sendable {
  /// SEQUENCE succeeded with these flags. `compound` is the status of the last operation, and
  /// `targetSlot` the highest slot that the server wants the client to use.
  case accepted(Seq4Status, compound: Nfsstat4, targetSlot: UInt32 = .max)
  /// SEQUENCE failed.
  case refused(Nfsstat4)
  /// The named part of the reply is invalid or belongs to another request.
  case malformed(String)
  /// The connection closed before the reply arrived.
  case connectionClosed
  /// The server has rejected the RPC's credential, and so has not run it.
  case denied
  /// The RPC timed out or was rejected for another reason, which is given.
  case rpcFailed(String)
  /// The request was not sent because the connection has too many outstanding calls.
  case notSent

  /// Decodes the reply to a request that began with `sequence`.
  /// - Returns: the outcome and, if it is `accepted`, the results that follow SEQUENCE.
  public static func decode(
    _ reply: ByteBuffer, to sequence: SEQUENCE4args
  ) -> (outcome: CallOutcome, results: CompoundResults?) {
    guard var results = try? CompoundResults(reply) else { return (.malformed("COMPOUND"), nil) }
    do throws(CompoundError) {
      let resok = try results.next(SEQUENCE.self)
      guard resok.sessionid == sequence.sessionid, resok.slotid == sequence.slotid,
        resok.sequenceid == sequence.sequenceid
      else { return (.malformed("SEQUENCE"), nil) }
      let target = min(resok.targetHighestSlotid, resok.highestSlotid)
      return (.accepted(resok.statusFlags, compound: results.status, targetSlot: target), results)
    } catch {
      guard case .status(let status, _) = error else { return (.malformed("SEQUENCE"), nil) }
      return (.refused(status), nil)
    }
  }
}
