import NFSv4

extension MetadataOperations {
  /// ALLOCATE (RFC 7862 §15.1).
  func allocate(
    _ arguments: ALLOCATE4args, _ context: inout Context
  ) throws(Nfsstat4) -> Void4 {
    try changeSpace(
      arguments.stateid, offset: arguments.offset, length: arguments.length, &context
    ) { file throws(Nfsstat4) in
      try capabilities.space.allocate(file, at: arguments.offset, count: arguments.length)
    }
  }

  /// Changes a file's space allocation. The stateid is checked as for WRITE.
  func changeSpace(
    _ stateid: Stateid4, offset: UInt64, length: UInt64, _ context: inout Context,
    _ body: (FileSystem.OpenFile) throws(Nfsstat4) -> Void
  ) throws(Nfsstat4) -> Void4 {
    let object = try context.object()
    try requireOrdinary(object)
    guard length > 0, length <= .max - offset else { throw .NFS4ERR_INVAL }
    let stateid = try context.resolve(stateid)
    try barrier.beginWriting(object, under: stateid, &context)
    let (file, isSpecial, _) = try unlocked { () throws(Nfsstat4) in
      try permissions.fileForIO(object, stateid, .write, context)
    }
    let changed = isSpecial ? try barrier.beginChange(of: [object], &context) : nil
    defer { barrier.endChange(of: changed) }
    try body(file)
    // A client that has sent no WRITE sends no COMMIT.
    try flush(file, of: object, context)
    if !isSpecial { try barrier.confirmExclusive(with: object, &context) }
    return Void4()
  }
}
