import NFSv4

extension MetadataOperations {
  /// COMMIT (RFC 8881 §18.3). Commits the whole file, whatever range is requested.
  func commit(_ arguments: COMMIT4args, _ context: Context) throws(Nfsstat4) -> COMMIT4resok {
    let object = try context.object()
    try requireRegular(object)
    try flush(try serverState.anyOpenFile(of: object, context), of: object, context)
    // Read the verifier after the commit, because another request may have seen a writeback error.
    return COMMIT4resok(writeverf: serverState.writeVerifier)
  }

  /// Flushes a file to stable storage, unless the caller has the option `async`.
  func flush(_ file: FileSystem.OpenFile, of object: FileSystem.Object, _ context: Context)
    throws(Nfsstat4)
  {
    guard !capabilities.writing.isAsync(object, for: context.caller) else { return }
    try capabilities.writing.commit(file)
  }
}
