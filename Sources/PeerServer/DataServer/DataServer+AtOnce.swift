import BlockCache
import NFSServer
import NFSv4
import NIOCore
import ONCRPC
import Transport

/// Small READs whose block is in RAM: most of what a busy data server does. All that is checked for
/// others is checked for them (session, slot, lease, cookie, grant), but nothing is allocated, and
/// the answer is written where it leaves.
extension DataServer {
  /// READs of more bytes are answered by reference rather than copied.
  private static var atOnceLimitBytes: UInt32 { 16 << 10 }

  func answerAtOnce(
    _ record: ByteBuffer, on connection: RPCConnection, into reply: inout ByteBuffer
  ) -> Bool {
    let began = MonotonicClock.now()
    return record.withUnsafeReadableBytes { bytes in
      guard let frame = ReadFrame(bytes), frame.read.count <= Self.atOnceLimitBytes,
        let known = grant(for: frame, in: bytes, now: began),
        let (block, range) = block(for: frame.read, of: known.grant.file)
      else { return false }
      let sequence = sessions.pass(
        frame.sequence, fingerprint: known.fingerprint, operationCount: ReadFrame.operationCount,
        requestBytes: frame.argumentBytes,
        replyBytes: ReadFrame.replyBytes(dataBytes: range.count), connection: connection.id)
      guard let sequence else { return false }
      let end = frame.read.offset + UInt64(range.count)
      block.withUnsafeReadableBytes { plain in
        frame.writeReply(
          sequence, isEOF: end >= known.grant.file.size,
          data: UnsafeRawBufferPointer(rebasing: plain[range]), to: &reply)
      }
      connection.answeredAtOnce(on: known.grant.topic, unsentBytes: reply.readableBytes)
      let index = UInt32(truncatingIfNeeded: frame.read.offset / UInt64(reader.blockBytes))
      noteAccess(index...index, known.grant)
      counters.answered(range.count, from: .memory)
      counters.read(range.count, of: known.grant.file.handle)
      counters.took(MonotonicClock.now() - began, from: .memory)
      return true
    }
  }

  /// The grant that such a READ has, if it may be used now.
  private func grant(
    for frame: ReadFrame, in record: UnsafeRawBufferPointer, now: Duration
  ) -> RecentGrants.Entry? {
    let generation = grants.generation
    let recent = recentGrants.currentValue ?? RecentGrants()
    if let entry = recent.entry(for: frame, in: record, generation: generation) {
      return grants.lease.isValid(now: now) && now < entry.grant.expires ? entry : nil
    }
    let handle = NfsFh4(ByteBuffer(bytes: record[frame.handle]))
    let credential = OpaqueAuth(
      flavor: AuthFlavor.sys, body: ByteBuffer(bytes: record[frame.credential]))
    guard check(handle) == .NFS4_OK, let principal = try? RPCPrincipal(credential),
      let client = sessions.withTable({ $0.clientid(of: frame.sequence.sessionid) })
    else { return nil }
    let key = GrantKey(
      client: client, stateid: frame.read.stateid.other, handle: handle, principal: principal)
    guard let grant = grants.grant(for: key, now: now) else { return nil }
    let entry = RecentGrants.Entry(
      frame, in: record, generation: generation, grant: grant,
      fingerprint: SessionService.fingerprint(
        operationCount: ReadFrame.operationCount, requestBytes: frame.argumentBytes,
        principal: principal))
    recent.remember(entry, for: frame)
    if recentGrants.currentValue == nil { recentGrants.currentValue = recent }
    return entry
  }

  /// The block that a READ is answered from, and which part of it, if it is one and in RAM.
  private func block(
    for read: READ4args, of file: BlockFile
  ) -> (block: ByteBuffer, range: Range<Int>)? {
    guard read.offset < file.size, read.count > 0 else { return nil }
    let blockBytes = UInt64(reader.blockBytes)
    let count = min(UInt64(read.count), file.size - read.offset)
    let start = read.offset % blockBytes
    guard start + count <= blockBytes, let index = UInt32(exactly: read.offset / blockBytes),
      let block = reader.inMemory(index, of: file), start + count <= block.readableBytes
    else { return nil }
    return (block, Int(start)..<Int(start + count))
  }
}
