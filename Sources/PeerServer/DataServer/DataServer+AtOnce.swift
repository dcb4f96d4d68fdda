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
    _ records: inout WholeRecords, on connection: RPCConnection, into replies: inout ByteBuffer,
    fullBytes: Int
  ) {
    // One look at the clock for all. The lease is asked again before any of them leaves.
    let began = MonotonicClock.now()
    var totalCount = 0
    while let first = records.first, let frame = ReadFrame(first),
      frame.read.count <= Self.atOnceLimitBytes,
      let known = grant(for: frame, in: first, now: began)
    {
      // Those that follow are mostly under the same grant, and are counted together.
      var (count, byteCount) = (0, 0)
      while replies.readableBytes <= fullBytes, let record = records.first,
        let frame = ReadFrame(record),
        known.isFor(frame, in: record, generation: grants.generation),
        let readBytes = answer(frame, known, on: connection.id, into: &replies, now: began)
      {
        records.removeFirst()
        count += 1
        byteCount += readBytes
      }
      guard count > 0 else { break }
      connection.answeredAtOnce(on: known.grant.topic, unsentBytes: replies.readableBytes)
      counters.answered(byteCount, from: .memory)
      counters.read(byteCount, of: known.grant.file.handle, readCount: count)
      totalCount += count
    }
    guard totalCount > 0 else { return }
    // They leave together: each has waited for all.
    counters.took(MonotonicClock.now() - began, from: .memory, readCount: totalCount)
  }

  /// - Returns: how many bytes were read; nil: it is not answered, and nothing has happened.
  private func answer(
    _ frame: ReadFrame, _ known: RecentGrants.Entry, on connection: UInt64,
    into replies: inout ByteBuffer, now: Duration
  ) -> Int? {
    guard frame.read.count <= Self.atOnceLimitBytes,
      let (index, range) = place(of: frame.read, size: known.grant.file.size),
      let block = reader.inMemory(index, of: known.grant.file),
      range.upperBound <= block.readableBytes,
      let sequence = sessions.pass(
        frame.sequence, fingerprint: known.fingerprint, operationCount: ReadFrame.operationCount,
        requestBytes: frame.argumentBytes,
        replyBytes: ReadFrame.replyBytes(dataBytes: range.count), connection: connection, now: now)
    else { return nil }
    block.withUnsafeReadableBytes { plain in
      frame.writeReply(
        sequence, isEOF: frame.read.offset + UInt64(range.count) >= known.grant.file.size,
        data: UnsafeRawBufferPointer(rebasing: plain[range]), to: &replies)
    }
    noteAccess(index...index, known.grant)
    return range.count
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

  /// The block that a READ is answered from, and which part of it, if it is one.
  private func place(of read: READ4args, size: UInt64) -> (index: UInt32, range: Range<Int>)? {
    guard read.offset < size, read.count > 0 else { return nil }
    let blockBytes = UInt64(reader.blockBytes)
    let count = min(UInt64(read.count), size - read.offset)
    let (index, start) = read.offset.quotientAndRemainder(dividingBy: blockBytes)
    guard start + count <= blockBytes, let index = UInt32(exactly: index) else { return nil }
    return (index, Int(start)..<Int(start + count))
  }
}
