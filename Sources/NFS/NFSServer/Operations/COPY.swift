import NFSv4
import Support

extension MetadataOperations {
  /// COPY (RFC 7862 §15.2) from the saved filehandle to the current one.
  ///
  /// Every copy is consecutive and synchronous. After `maxCopyBytes` or two seconds the reply
  /// reports a short copy, and the client requests the rest (§15.2.3).
  /// - Throws: NFS4ERR_OFFLOAD_DENIED for a source on another server, so that the client copies the
  ///   data itself. After NFS4ERR_NOTSUPP a stock client would never send COPY again. …
  func copy(_ arguments: COPY4args, _ context: inout Context) throws(Nfsstat4) -> COPY4resok {
    let pair = try copyPair(
      from: arguments.srcStateid, to: arguments.dstStateid, &context,
      isLocal: arguments.sourceServer.isEmpty)
    // The source and destination must be different files (RFC 7862 §15.2.3).
    guard pair.source.object.handle != pair.target.object.handle else { throw .NFS4ERR_INVAL }
    guard arguments.count <= .max - arguments.srcOffset,
      arguments.count <= .max - arguments.dstOffset
    else { throw .NFS4ERR_INVAL }
    let size = try fileSystem.version(of: pair.source.file).size
    guard arguments.srcOffset <= size, arguments.count <= size - arguments.srcOffset else {
      throw .NFS4ERR_INVAL
    }
    try updateAccessTime(of: pair.source.file, context)
    let wanted = arguments.count == 0 ? size - arguments.srcOffset : arguments.count
    let changed = try beginCopy(pair, &context)
    defer { barrier.endChange(of: changed) }
    let verifier = serverState.writeVerifier
    let count = min(wanted, policy.maxCopyBytes)
    // A longer call would make a slow export look unresponsive.
    let end = now() + .seconds(2)
    var done: UInt64 = 0
    do throws(Nfsstat4) {
      while done < count, done == 0 || now() < end {
        let copied = try capabilities.copying.copy(
          from: pair.source.file, at: arguments.srcOffset + done, to: pair.target.file,
          at: arguments.dstOffset + done, count: count - done)
        guard copied > 0 else { break }
        done += copied
      }
    } catch {
      // Report a short copy. The request for the rest gets the error.
      guard done > 0 else { throw error }
    }
    if capabilities.writing.isAsync(pair.target.object, for: context.caller) {
      capabilities.writing.skipCommit(pair.target.file)
    }
    if !pair.target.isSpecial { try barrier.confirmExclusive(with: pair.target.object, &context) }
    counters.wrote(Int(clamping: done))
    return COPY4resok(
      response: WriteResponse4(
        callbackId: nil, count: done, committed: .UNSTABLE4, writeverf: verifier),
      requirements: CopyRequirements4(consecutive: true, synchronous: true))
  }

  /// The source or the destination of a COPY or CLONE.
  struct CopySide {
    let object: FileSystem.Object
    let file: FileSystem.OpenFile
    let isSpecial: Bool
  }

  /// Returns the source and destination files after checking their stateids. The special current
  /// stateid refers to the saved stateid for the source.
  func copyPair(
    from srcStateid: Stateid4, to dstStateid: Stateid4, _ context: inout Context,
    isLocal: Bool = true
  ) throws(Nfsstat4) -> (source: CopySide, target: CopySide) {
    let target = try context.object()
    guard isLocal else { throw .NFS4ERR_OFFLOAD_DENIED }
    // Linux names the source with the flavor of the destination. After this error it copies the
    // data itself. RFC 7862 lists the error only for CLONE.
    guard !context.savedWrongFlavor else { throw .NFS4ERR_XDEV }
    let source = try context.savedObject()
    try requireOrdinary(source)
    try requireOrdinary(target)
    var sourceStateid = srcStateid
    if sourceStateid == .current {
      guard let saved = context.savedStateid else { throw .NFS4ERR_BAD_STATEID }
      sourceStateid = saved
    }
    let read = try permissions.fileForIO(source, sourceStateid, .read, context)
    let targetStateid = try context.resolve(dstStateid)
    try barrier.beginWriting(target, under: targetStateid, &context)
    let written = try permissions.fileForIO(target, targetStateid, .write, context)
    return (
      CopySide(object: source, file: read.file, isSpecial: read.isSpecial),
      CopySide(object: target, file: written.file, isSpecial: written.isSpecial)
    )
  }

  /// Recalls conflicting state on the destination.
  /// - Returns: the value to pass to `endChange`.
  func beginCopy(
    _ pair: (source: CopySide, target: CopySide), _ context: inout Context
  ) throws(Nfsstat4) -> ChangeBarrier<FileSystem>.Change? {
    pair.target.isSpecial ? try barrier.beginChange(of: [pair.target.object], &context) : nil
  }
}
