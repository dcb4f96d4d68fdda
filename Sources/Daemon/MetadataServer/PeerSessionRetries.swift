import NFSServer
import NFSv4
import NIOCore
import Support

/// Replies NFS4ERR_SEQ_FALSE_RETRY to a call in a peer's session, so that a migrating client
/// repeats the call in its session with the MDS.
final class PeerSessionRetries: Sendable {
  /// The number of such replies per session. It must exceed the calls that a client can have
  /// pending; a higher value lets a client that never changes its session retry for longer.
  static let limit = 16384

  private let replyCounts = TableLock(BoundedCache<Sessionid4, Int>(capacity: 1024))

  /// The number of sessions that are remembered.
  var count: Int { replyCounts.withLock { $0.count } }

  /// Returns the results to send for a COMPOUND that the session layer has answered by itself.
  func adjust(_ results: [ByteBuffer], of arguments: ByteBuffer) -> [ByteBuffer] {
    guard results.count == 1, var reply = results.first,
      reply.getInteger(at: reply.readerIndex) == Nfsstat4.NFS4ERR_BADSESSION.rawValue,
      let session = Self.session(of: arguments), ServerInstance.isOfPeer(session)
    else { return results }
    let isWithinLimit = replyCounts.withLock { counts in
      let sent = counts.use(session) ?? 0
      guard sent < Self.limit else { return false }
      _ = counts.insert(sent + 1, forKey: session)
      return true
    }
    guard isWithinLimit else { return results }
    // The reply begins with the status of the COMPOUND and ends with that of SEQUENCE.
    for index in [reply.readerIndex, reply.writerIndex - 4] {
      reply.setInteger(Nfsstat4.NFS4ERR_SEQ_FALSE_RETRY.rawValue, at: index)
    }
    return [reply]
  }

  /// Returns the session of a COMPOUND that begins with SEQUENCE.
  private static func session(of arguments: ByteBuffer) -> Sessionid4? {
    var rest = arguments
    // Skip the tag, the minor version and the operation count.
    guard let tagBytes = rest.readInteger(as: UInt32.self),
      rest.readSlice(length: (Int(tagBytes) + 3) / 4 * 4 + 8) != nil,
      rest.readInteger(as: UInt32.self) == NfsOpnum4.OP_SEQUENCE.rawValue,
      let high = rest.readInteger(as: UInt64.self), let low = rest.readInteger(as: UInt64.self)
    else { return nil }
    return Sessionid4(high: high, low: low)
  }
}
