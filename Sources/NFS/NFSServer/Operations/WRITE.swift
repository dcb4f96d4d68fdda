import NFSv4

extension MetadataOperations {
  /// WRITE (RFC 8881 §18.32).
  ///
  /// An open for writing excludes other clients' delegations, layouts and grants, at the latest
  /// from its first write. With a special stateid they are recalled for each write. Byte-range
  /// locks are advisory and do not block writes.
  ///
  /// If the file will not stay open until a COMMIT, as with a special stateid, the data is written
  /// synchronously, because the kernel might not report a writeback error to a later open.
  func write(
    _ arguments: WRITE4args, _ context: inout Context
  ) throws(Nfsstat4) -> WRITE4resok {
    let object = try context.object()
    try requireRegular(object)
    guard UInt64(arguments.data.readableBytes) <= .max - arguments.offset else {
      throw .NFS4ERR_INVAL
    }
    let stateid = try context.resolve(arguments.stateid)
    try barrier.beginWriting(object, under: stateid, &context)
    let (file, isSpecial, isBrief) = try permissions.fileForIO(object, stateid, .write, context)
    let changed = isSpecial ? try barrier.beginChange(of: [object], &context) : nil
    defer { barrier.endChange(of: changed) }
    // Check share reservations again. From here on, a new deny mode waits for this write.
    if isSpecial {
      _ = try permissions.checkStateid(of: object, stateid, OPEN4.SHARE_ACCESS_WRITE, context)
    }
    // Read the verifier before writing, so that the client resends the data if it is lost
    // meanwhile.
    let verifier = serverState.writeVerifier
    guard arguments.data.readableBytes > 0 else {
      return WRITE4resok(count: 0, committed: .FILE_SYNC4, writeverf: verifier)
    }
    let stability = isBrief ? .FILE_SYNC4 : arguments.stable
    let isAsync = capabilities.writing.isAsync(object, for: context.caller)
    let written = try arguments.data.withUnsafeReadableBytes { bytes throws(Nfsstat4) in
      try capabilities.writing.write(
        file, at: arguments.offset, bytes, stability: isAsync ? .UNSTABLE4 : stability)
    }
    if isAsync { capabilities.writing.skipCommit(file) }
    let committed = isAsync ? stability : written.committed
    if !isSpecial { try barrier.confirmExclusive(with: object, &context) }
    context.writtenBytes += written.count
    context.hasUncommittedWrite = committed == .UNSTABLE4
    counters.wrote(written.count)
    return WRITE4resok(
      count: UInt32(truncatingIfNeeded: written.count), committed: committed,
      writeverf: verifier)
  }
}
