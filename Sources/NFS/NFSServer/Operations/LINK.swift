import NFSv4

extension MetadataOperations {
  /// LINK (RFC 8881 §18.9). Creates a hard link to the saved object in the current directory.
  func link(_ arguments: LINK4args, _ context: inout Context) throws(Nfsstat4) -> LINK4resok {
    let directory = try context.object()
    let object = try context.savedObject()
    guard object.type != .NF4DIR else { throw .NFS4ERR_ISDIR }
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    try NFS4.checkName(arguments.newname)
    let changed = try barrier.beginChange(of: [object], in: [directory], &context) {
      context throws(Nfsstat4) in
      try permissions.checkDirectoryChange(in: directory, context)
    }
    defer { barrier.endChange(of: changed) }
    let name = arguments.newname
    let caller = context.caller
    let change = try once(.links(object.handle.detached()), name, in: directory, &context) {
      () throws(Nfsstat4) in
      try capabilities.namespace.link(object, as: name, in: directory, for: caller)
    }
    recordConsistencyPoint(in: directory, &context)
    return LINK4resok(cinfo: change)
  }
}
