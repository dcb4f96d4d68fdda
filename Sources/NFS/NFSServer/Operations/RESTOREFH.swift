import NFSv4

extension MetadataOperations {
  /// RESTOREFH (RFC 8881 §18.27).
  func restorefh(_: Void4, _ context: inout Context) throws(Nfsstat4) -> Void4 {
    let saved = try context.savedObject()
    context.set(saved)
    context.currentStateid = context.savedStateid
    return Void4()
  }
}
