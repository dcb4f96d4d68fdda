import NFSv4

extension MetadataOperations {
  /// SAVEFH (RFC 8881 §18.28).
  func savefh(_: Void4, _ context: inout Context) throws(Nfsstat4) -> Void4 {
    context.saved = context.hasWrongFlavor ? nil : try context.object()
    context.savedWrongFlavor = context.hasWrongFlavor
    context.savedStateid = context.currentStateid
    return Void4()
  }
}

extension CompoundContext {
  /// Returns the object of the saved filehandle.
  func savedObject() throws(Nfsstat4) -> FileSystem.Object {
    guard let saved else { throw savedWrongFlavor ? .NFS4ERR_WRONGSEC : .NFS4ERR_NOFILEHANDLE }
    return saved
  }
}
