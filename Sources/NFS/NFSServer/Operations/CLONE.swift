import NFSv4

extension MetadataOperations {
  /// CLONE (RFC 7862 §15.13). Atomically clones a range from the saved filehandle to the current
  /// one, if the file system supports it.
  func clone(_ arguments: CLONE4args, _ context: inout Context) throws(Nfsstat4) -> Void4 {
    let pair = try unlocked { () throws(Nfsstat4) in
      try copyPair(from: arguments.srcStateid, to: arguments.dstStateid, &context)
    }
    guard arguments.count <= .max - arguments.srcOffset,
      arguments.count <= .max - arguments.dstOffset
    else { throw .NFS4ERR_INVAL }
    let changed = try beginCopy(pair, &context)
    defer { barrier.endChange(of: changed) }
    try capabilities.copying.clone(
      from: pair.source.file, at: arguments.srcOffset, to: pair.target.file,
      at: arguments.dstOffset, count: arguments.count)
    // A client that has sent no WRITE sends no COMMIT.
    try flush(pair.target.file, of: pair.target.object, context)
    if !pair.target.isSpecial { try barrier.confirmExclusive(with: pair.target.object, &context) }
    return Void4()
  }
}
