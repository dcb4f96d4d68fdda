import NFSv4

extension MetadataOperations {
  /// SECINFO_NO_NAME (RFC 8881 §18.45). Consumes the filehandle.
  func secinfoNoName(
    _ arguments: SECINFO_NO_NAME4args, _ context: inout Context
  ) throws(Nfsstat4) -> SECINFO4resok {
    let object = try context.object()
    guard arguments.style == .SECINFO_STYLE4_PARENT else {
      return flavors(of: object, entry: nil, &context)
    }
    try requireDirectory(object)
    do throws(Nfsstat4) {
      _ = try fileSystem.parent(of: object, for: context.caller)
    } catch {
      guard error == .NFS4ERR_WRONGSEC else { throw error }
    }
    return flavors(of: object, entry: Array("..".utf8), &context)
  }
}
