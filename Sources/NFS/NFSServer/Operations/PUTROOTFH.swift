import NFSv4

extension MetadataOperations {
  /// PUTROOTFH and PUTPUBFH (RFC 8881 §18.21, §18.20). Both select the pseudo root.
  func putrootfh(_: Void4, _ context: inout Context) throws(Nfsstat4) -> Void4 {
    let root = try fileSystem.root()
    defer { if context.current?.handle == root.handle { recordMount(of: root, nil, context) } }
    defer { context.isAtRoot = true }
    if root.exportID != 0, fileSystem.clientOptions(of: root, for: context.caller) == nil,
      fileSystem.isLookingUp(context.caller.address)
    {
      throw .NFS4ERR_DELAY
    }
    // The root may belong to a secure export, which PUTFH checks.
    guard context.caller.isPrivileged else {
      return try putfh(PUTFH4args(object: root.handle), &context)
    }
    context.set(root)
    let flavors = fileSystem.flavors(of: root, entry: nil, for: context.caller)
    context.hasWrongFlavor = root.exportID != 0 && !flavors.contains(context.caller.flavor)
    return Void4()
  }
}
