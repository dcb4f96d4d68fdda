import NFSSessions
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support

/// The fast path for small READs whose block is in RAM, which are most of a busy data server's
/// load. It makes the same checks as the general path (session, slot, lease, cookie, grant), but
/// does not allocate and writes replies directly into the output buffer.
extension DataServer {
  /// The largest READ on the fast path. Larger replies reference the block instead of copying it.
  private static var inlineLimitBytes: UInt32 { 16 << 10 }

  /// Consecutive READs under one grant, whose statistics are updated together.
  private struct Run {
    let known: GrantCache.Entry
    var readCount = 0
    var bytes = SourceCounts()
  }

  /// Consecutive READs of one export, which are usually a whole batch.
  private struct ExportReads {
    var export: UInt32 = 0
    var counts = SourceCounts()
    var byteCount = 0
  }

  func replyInline(
    _ records: inout WholeRecords, on connection: RPCConnection, into replies: inout ByteBuffer,
    fullBytes: Int
  ) {
    // Read the clock once per batch. All of its READs have arrived by now.
    let began = MonotonicClock.now()
    var (run, reads) = (Run?.none, ExportReads())
    while replies.readableBytes <= fullBytes, let record = records.first,
      let frame = ReadFrame(record), frame.read.count <= Self.inlineLimitBytes
    {
      if run?.known.isFor(frame, in: record, generation: grants.generation) != true {
        end(run)
        run = grant(for: frame, in: record, on: connection, now: began)
          .map { Run(known: $0) }
      }
      guard let known = run?.known,
        let bytes = appendReply(frame, known, on: connection.id, into: &replies, now: began)
      else { break }
      records.removeFirst()
      run?.readCount += 1
      run?.bytes += bytes
      if reads.export != known.grant.file.id.export {
        count(reads, since: began, on: connection)
        reads = ExportReads(export: known.grant.file.id.export)
      }
      reads.counts[bytes.farthest] += 1
      reads.byteCount += bytes.total
    }
    end(run)
    count(reads, since: began, on: connection)
  }

  private func count(_ reads: ExportReads, since began: Instant, on connection: RPCConnection) {
    guard reads.counts.total > 0 else { return }
    // The replies are flushed together, so each READ has the latency of the whole batch.
    let latency = MonotonicClock.now() - began
    counters.took(latency, reads: reads.counts)
    sessions.traffic.recordReads(
      reads.counts.total, bytes: reads.byteCount, latency: latency, export: reads.export,
      from: connection.remoteHost, on: connection.id)
  }

  private func end(_ run: Run?) {
    guard let run, run.readCount > 0 else { return }
    counters.replied(run.bytes)
    counters.read(run.bytes.total, of: run.known.grant.file.handle, readCount: run.readCount)
  }

  /// Appends the reply to one READ.
  /// - Returns: the number of bytes read by source, or nil, without side effects, if the READ must
  ///   take the general path.
  private func appendReply(
    _ frame: ReadFrame, _ known: GrantCache.Entry, on connection: ConnectionID,
    into replies: inout ByteBuffer, now: Instant
  ) -> SourceCounts? {
    guard let (index, range) = blockRange(of: frame.read, size: known.grant.file.size),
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
    recordAccess(frame.read.offset..<frame.read.offset + UInt64(range.count), known.grant)
    return reader.deliver(range, of: index, in: known.grant.file)
  }

  /// Returns the grant for a READ if one exists and is currently valid.
  private func grant(
    for frame: ReadFrame, in record: UnsafeRawBufferPointer, on connection: RPCConnection,
    now: Instant
  ) -> GrantCache.Entry? {
    let isPrivileged = connection.identity.hasReservedPort
    guard grants.lease.isValid(now: now) else { return nil }
    let generation = grants.generation
    let recent = recentGrants.value(making: GrantCache.init)
    if let entry = recent.entry(for: frame, in: record, generation: generation),
      entry.isPrivileged == isPrivileged
    {
      return now < entry.grant.expires ? entry : nil
    }
    let handle = NfsFh4(ByteBuffer(bytes: record[frame.handle]))
    let credential = OpaqueAuth(
      flavor: AuthFlavor.sys, body: ByteBuffer(bytes: record[frame.credential]))
    guard check(handle) == .NFS4_OK,
      let principal = try? connection.authenticator.principal(for: credential),
      let client = sessions.withTable({ $0.clientid(of: frame.sequence.sessionid) })
    else { return nil }
    let key = GrantKey(
      client: client, stateid: frame.read.stateid.other, handle: handle, principal: principal,
      isPrivileged: isPrivileged)
    guard let grant = grants.grant(for: key, now: now) else { return nil }
    let entry = GrantCache.Entry(
      frame, in: record, generation: generation, grant: grant, isPrivileged: isPrivileged,
      fingerprint: SessionService.fingerprint(
        operationCount: ReadFrame.operationCount, requestBytes: frame.argumentBytes,
        principal: principal))
    recent.remember(entry, for: frame)
    return entry
  }

  /// Returns the block index and byte range of a READ, or nil unless it lies within one block.
  private func blockRange(of read: READ4args, size: UInt64) -> (index: UInt32, range: Range<Int>)? {
    guard read.offset < size, read.count > 0 else { return nil }
    let blockBytes = UInt64(reader.blockBytes)
    let count = min(UInt64(read.count), size - read.offset)
    let (index, start) = read.offset.quotientAndRemainder(dividingBy: blockBytes)
    guard start + count <= blockBytes, let index = UInt32(exactly: index) else { return nil }
    return (index, Int(start)..<Int(start + count))
  }
}
