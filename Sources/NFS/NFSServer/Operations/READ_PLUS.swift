import NFSSessions
import NFSv4
import XDR

extension MetadataOperations {
  /// Runs READ_PLUS, which encodes its results in place.
  func performReadPlus(
    _ run: inout CompoundRun, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    try run.runEncoding(READ_PLUS.self, &encoder) { a, e throws(Nfsstat4) in
      try readPlus(a, &context, &e)
    }
  }

  /// READ_PLUS (RFC 7862 §15.10). Like READ, but it describes holes instead of sending zeros.
  ///
  /// The reply alternates data and hole segments. If there are too many it ends early, and the
  /// client requests the rest.
  func readPlus(
    _ arguments: READ_PLUS4args, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(Nfsstat4) {
    let object = try context.object()
    try requireRegular(object)
    let stateid = try context.resolve(arguments.stateid)
    let file = try permissions.fileForIO(object, stateid, .read, context).file
    try updateAccessTime(of: file, context)
    let version = try fileSystem.version(of: file)
    let size = version.size
    let availableBytes = context.ticket.maxResponseBytes - encoder.byteCount - 128
    let left = arguments.offset < size ? size - arguments.offset : 0
    let count = min(UInt64(min(arguments.count, policy.maxReadBytes)), left)
    let eofIndex = encoder.reserveUInt32()
    let countIndex = encoder.reserveUInt32()
    var segments = Segments(
      position: arguments.offset, end: arguments.offset + count, availableBytes: availableBytes)
    while try appendSegment(of: file, size: size, &segments, &encoder) {}
    encoder.setUInt32(segments.position >= size ? 1 : 0, at: eofIndex)
    encoder.setUInt32(segments.count, at: countIndex)
    recordRead(Int(segments.dataBytes), at: arguments.offset, of: object.handle, version, &context)
  }

  /// The progress of a reply.
  private struct Segments {
    /// The maximum number of segments per reply. Each costs a lookup in the file's extent map.
    static var countLimit: UInt32 { 64 }
    /// The size of a segment without its data.
    static var headerBytes: Int { 20 }

    var position: UInt64
    let end: UInt64
    var availableBytes: Int
    var count: UInt32 = 0
    var dataBytes: UInt64 = 0
  }

  /// - Returns: whether more segments may follow.
  private func appendSegment(
    of file: FileSystem.OpenFile, size: UInt64, _ segments: inout Segments,
    _ encoder: inout XDREncoder
  ) throws(Nfsstat4) -> Bool {
    guard segments.position < segments.end, segments.count < Segments.countLimit,
      segments.availableBytes > Segments.headerBytes
    else { return false }
    segments.availableBytes -= Segments.headerBytes
    let start = segments.position
    let data = try next(.NFS4_CONTENT_DATA, of: file, from: start, before: segments.end)
    if data > start {
      DataContent4.NFS4_CONTENT_HOLE.encode(to: &encoder)
      DataInfo4(offset: start, length: data - start).encode(to: &encoder)
      segments.position = data
      segments.count += 1
      return true
    }
    let hole = try next(.NFS4_CONTENT_HOLE, of: file, from: start, before: segments.end)
    let wanted = min(Int(clamping: hole - start), segments.availableBytes)
    guard wanted > 0 else { return false }
    let before = encoder.checkpoint
    DataContent4.NFS4_CONTENT_DATA.encode(to: &encoder)
    encoder.uint64(start)
    let read = try encoder.opaque(limit: wanted) { buffer throws(Nfsstat4) in
      try fileSystem.read(file, at: start, into: buffer)
    }
    // The file was truncated concurrently.
    guard read > 0 else {
      encoder.roll(back: before)
      return false
    }
    segments.position += UInt64(read)
    segments.count += 1
    segments.dataBytes += UInt64(read)
    segments.availableBytes -= (read + 3) / 4 * 4
    return read == wanted
  }

  /// Returns the offset of the next data or hole, capped at `end`.
  private func next(
    _ what: DataContent4, of file: FileSystem.OpenFile, from start: UInt64, before end: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    do throws(Nfsstat4) {
      return max(start, min(end, try fileSystem.seek(file, from: start, to: what).offset))
    } catch {
      // The file was truncated concurrently, which the next read detects.
      guard error == .NFS4ERR_NXIO else { throw error }
      return what == .NFS4_CONTENT_DATA ? start : end
    }
  }
}
