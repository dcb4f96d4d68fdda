import NFSv4

extension MetadataOperations {
  /// COMMIT (RFC 8881 §18.3). Commits the whole file, whatever range is requested.
  func commit(_ arguments: COMMIT4args, _ context: Context) throws(Nfsstat4) -> COMMIT4resok {
    let object = try context.object()
    try requireRegular(object)
    try capabilities.writing.commit(try serverState.anyOpenFile(of: object, context))
    // Read the verifier after the commit, because another request may have seen a writeback error.
    return COMMIT4resok(writeverf: serverState.writeVerifier)
  }
}
