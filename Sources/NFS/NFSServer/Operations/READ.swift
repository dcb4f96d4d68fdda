import NFSSessions
import NFSv4
import NIOCore
import XDR

extension MetadataOperations {
  /// The largest READ that counts as small.
  static var smallReadBytes: UInt32 { 64 << 10 }

  /// Runs READ. An event loop runs a large one only if `context.allowsLargeRead`.
  func performRead(
    _ run: inout CompoundRun, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    if !context.mayBlock, !context.allowsLargeRead {
      var decoder = run.decoder
      if let arguments = try? READ4args(from: &decoder), arguments.count > Self.smallReadBytes {
        throw OperationFailure(.wouldBlock)
      }
    }
    try run.runEncoding(READ.self, &encoder) { a, e throws(Nfsstat4) in try read(a, &context, &e) }
  }

  /// READ (RFC 8881 §18.22).
  ///
  /// The caller's permission is checked for every READ, whatever the stateid, because one user's
  /// open does not authorize another user on the same client.
  func read(
    _ arguments: READ4args, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(Nfsstat4) {
    let object = try context.object()
    try requireRegular(object)
    let stateid = try context.resolve(arguments.stateid)
    let file = try permissions.fileForIO(object, stateid, .read, context).file
    try updateAccessTime(of: file, context)
    let version = try fileSystem.version(of: file)
    let size = version.size
    let availableBytes = max(0, context.ticket.maxResponseBytes - encoder.byteCount - 128)
    let count = min(Int(min(arguments.count, policy.maxReadBytes)), availableBytes)
    if availableBytes == 0, arguments.count > 0, arguments.offset < size {
      throw .NFS4ERR_REP_TOO_BIG
    }
    guard arguments.offset < size, count > 0 else {
      encoder.bool(arguments.offset >= size)
      encoder.count(0)
      return
    }
    let wanted = Int(min(UInt64(count), size - arguments.offset))
    let isLarge = wanted >= ReplyBuffers.leastBytes
    if isLarge { move(&encoder, to: buffers.take()) }
    let eofIndex = encoder.reserveUInt32()
    let mayBlock = context.mayBlock
    let read: Int
    do throws(Nfsstat4) {
      read = try encoder.opaque(limit: wanted) { buffer throws(Nfsstat4) in
        if mayBlock { return try fileSystem.read(file, at: arguments.offset, into: buffer) }
        let cached = try fileSystem.readCached(file, at: arguments.offset, into: buffer)
        guard let cached, cached == wanted else { throw .wouldBlock }
        return cached
      }
    } catch {
      // Return the buffer now, because the retry may wait a long time for a worker thread.
      if isLarge { move(&encoder, to: ByteBuffer()) }
      throw error
    }
    // A short read means that the file shrank or the rest is unreadable. Only the first case is
    // EOF. In the second, the client requests the rest and gets the error.
    let end = read < wanted ? try fileSystem.version(of: file).size : size
    let isAtEnd = arguments.offset + UInt64(read) >= end
    encoder.setUInt32(isAtEnd ? 1 : 0, at: eofIndex)
    recordRead(read, at: arguments.offset, of: object.handle, version, &context)
  }

  /// Updates the atime of a file that a client reads, if the file system asks for that.
  func updateAccessTime(of file: FileSystem.OpenFile, _ context: Context) throws(Nfsstat4) {
    guard try fileSystem.needsAccessTimeUpdate(file) else { return }
    guard context.mayBlock else { throw .wouldBlock }
    fileSystem.updateAccessTime(of: file)
  }

  /// Continues encoding in another buffer, and returns the previous one to the pool if it came from
  /// there.
  private func move(_ encoder: inout XDREncoder, to other: consuming ByteBuffer) {
    var left = encoder.switchBuffer(to: other)
    buffers.takeBack(&left)
  }
}
