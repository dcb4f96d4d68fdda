import NFSv4

extension MetadataOperations {
  /// FREE_STATEID (RFC 8881 §18.38).
  func freeStateid(_ arguments: FREE_STATEID4args, _ context: Context) throws(Nfsstat4) -> Void4 {
    try recalls.free(context.resolve(arguments.stateid), of: context.clientid)
    return Void4()
  }
}
