import NFSv4

extension MetadataOperations {
  /// SEEK (RFC 7862 §15.11).
  func seek(_ arguments: SEEK4args, _ context: inout Context) throws(Nfsstat4) -> SeekRes4 {
    let object = try context.object()
    try requireRegular(object)
    let stateid = try context.resolve(arguments.stateid)
    let file = try permissions.fileForIO(object, stateid, .read, context).file
    let found = try fileSystem.seek(file, from: arguments.offset, to: arguments.what)
    return SeekRes4(eof: found.isEnd, offset: found.offset)
  }
}
