import ClusterWire
import Coherence
import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import PeerCache
import RPC
import Support

/// The fast path for small READs whose block is in RAM, which are most of a busy data server's
/// load. It makes the same checks as the general path (session, slot, lease, permission), but
/// does not allocate and writes replies directly into the output buffer.
extension DataServer {
  /// The largest READ on the fast path. Larger replies reference the block instead of copying it.
  private static var inlineLimitBytes: UInt32 { 16 << 10 }

  /// Consecutive READs from one source, whose statistics are updated together.
  private struct Run {
    let known: SourceCache.Entry
    var readCount = 0
    var bytes = SourceCounts()
  }

  /// Consecutive READs of one export, which are usually a whole batch.
  private struct ExportReads {
    var export: UInt32 = 0
    var counts = SourceCounts()
    var byteCount = 0
  }

  package func replyInline(
    _ records: inout WholeRecords, on connection: RPCConnection, into replies: inout ByteBuffer,
    fullBytes: Int
  ) {
    // Read the clock once per batch. All of its READs have arrived by now.
    let began = MonotonicClock.now()
    var (run, reads) = (Run?.none, ExportReads())
    while replies.readableBytes <= fullBytes, let record = records.first,
      let frame = ReadFrame(record), frame.read.count <= Self.inlineLimitBytes
    {
      if run?.known.isFor(frame, in: record, generation: generation) != true {
        end(run)
        run = source(for: frame, in: record, on: connection, now: began)
          .map { Run(known: $0) }
      }
      guard let known = run?.known,
        let bytes = appendReply(frame, known, on: connection.id, into: &replies, now: began)
      else { break }
      records.removeFirst()
      run?.readCount += 1
      run?.bytes += bytes
      if reads.export != known.file.id.export {
        count(reads, since: began, on: connection)
        reads = ExportReads(export: known.file.id.export)
      }
      reads.counts[bytes.farthest] += 1
      reads.byteCount += bytes.total
    }
    end(run)
    count(reads, since: began, on: connection)
  }

  private func count(_ reads: ExportReads, since began: Instant, on connection: RPCConnection) {
    guard reads.counts.total > 0 else { return }
    control.recordActivity()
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
    counters.read(run.bytes.total, of: run.known.file.handle, readCount: run.readCount)
  }

  /// Appends the reply to one READ.
  /// - Returns: the number of bytes read by source, or nil, without side effects, if the READ must
  ///   take the general path.
  private func appendReply(
    _ frame: ReadFrame, _ known: SourceCache.Entry, on connection: ConnectionID,
    into replies: inout ByteBuffer, now: Instant
  ) -> SourceCounts? {
    guard let (index, range) = blockRange(of: frame.read, size: known.file.size),
      let block = reader.blocks.inMemory(index, of: known.file),
      range.upperBound <= block.readableBytes,
      let sequence = sessions.pass(
        frame.sequence, fingerprint: known.fingerprint, operationCount: ReadFrame.operationCount,
        requestBytes: frame.argumentBytes,
        replyBytes: ReadFrame.replyBytes(dataBytes: range.count), connection: connection, now: now)
    else { return nil }
    block.withUnsafeReadableBytes { plain in
      frame.writeReply(
        sequence, isEOF: frame.read.offset + UInt64(range.count) >= known.file.size,
        data: UnsafeRawBufferPointer(rebasing: plain[range]), to: &replies)
    }
    if let client = known.source.reader {
      let bytes = frame.read.offset..<frame.read.offset + UInt64(range.count)
      reader.recordAccess(bytes, of: known.file, by: client)
    }
    return reader.blocks.deliver(range, of: index, in: known.file)
  }

  /// Returns the source of a READ if it is known without waiting.
  private func source(
    for frame: ReadFrame, in record: UnsafeRawBufferPointer, on connection: RPCConnection,
    now: Instant
  ) -> SourceCache.Entry? {
    let isPrivileged = connection.identity.hasReservedPort
    // In this order, a lease from a new leader cannot cover a grant of the previous one.
    let hasLease = grants.lease.isValid(now: now)
    let generation = generation
    let recent = recentSources.value(making: SourceCache.init)
    if let entry = recent.entry(for: frame, in: record, generation: generation),
      entry.isPrivileged == isPrivileged, entry.address == connection.remoteHost, hasLease,
      now < entry.source.expires
    {
      return entry
    }
    // Most files of a mount get only one READ, for which an entry would be wasted.
    guard frame.read.offset > 0 || record[frame.handle].first != ObjectName.handleVersion else {
      return nil
    }
    let handle = NfsFh4(ByteBuffer(bytes: record[frame.handle]))
    let credential = OpaqueAuth(
      flavor: AuthFlavor.sys, body: ByteBuffer(bytes: record[frame.credential]))
    guard let caller = try? caller(RPCPrincipal(credential), on: connection),
      let client = sessions.withTable({ $0.clientid(of: frame.sequence.sessionid) })
    else { return nil }
    let mount = mounts.session(frame.sequence.sessionid)
    var context = Call.Context(
      requester: Requester(caller: caller, clientid: client, mount: mount), began: now, now: now)
    context.set(handle, hasLayout: mount == nil || isFromLayout(handle))
    guard context.hasLayout ? (try? check(handle)) != nil : mount?.mayAnswer(at: now) == true,
      context.hasLayout || (try? mounts.operations.pinnedData(&context) == nil) == true,
      let source = try? source(frame.read.stateid, &context),
      case let file = source.contents.object, case .file = file.objectID
    else { return nil }
    let entry = SourceCache.Entry(
      frame, in: record, generation: generation, source: source, file: file,
      isPrivileged: isPrivileged, address: connection.remoteHost,
      fingerprint: SessionService.fingerprint(
        operationCount: ReadFrame.operationCount, requestBytes: frame.argumentBytes,
        principal: caller.principal))
    recent.remember(entry, for: frame)
    return entry
  }

  /// Returns the block index and byte range of a READ, or nil unless it lies within one block.
  private func blockRange(of read: READ4args, size: UInt64) -> (index: UInt32, range: Range<Int>)? {
    guard read.offset < size, read.count > 0 else { return nil }
    let blockBytes = UInt64(reader.blocks.blockBytes)
    let count = min(UInt64(read.count), size - read.offset)
    let (index, start) = read.offset.quotientAndRemainder(dividingBy: blockBytes)
    guard start + count <= blockBytes, let index = UInt32(exactly: index) else { return nil }
    return (index, Int(start)..<Int(start + count))
  }
}
