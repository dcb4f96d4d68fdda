import NFSv4

extension MetadataOperations {
  /// REMOVE (RFC 8881 §18.25). Existing opens of the file remain usable.
  /// - Throws: NFS4ERR_FILE_OPEN if an open of the file denies writing.
  func remove(
    _ arguments: REMOVE4args, _ context: inout Context
  ) throws(Nfsstat4) -> REMOVE4resok {
    let directory = try context.object()
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    let victim = try fileSystem.lookup(arguments.target, in: directory, for: context.caller)
    let changed = try barrier.beginChange(of: [victim], in: [directory], &context) {
      [victim] context throws(Nfsstat4) in
      try permissions.checkDirectoryChange(in: directory, losing: victim, context)
      try permissions.checkRemovable(victim)
    }
    defer { barrier.endChange(of: changed) }
    try permissions.checkRemovable(victim)
    let name = arguments.target
    let handle = victim.handle.detached()
    let caller = context.caller
    let change = try once(.removes(handle), name, in: directory, &context) { () throws(Nfsstat4) in
      try capabilities.namespace.remove(
        name, in: directory, expecting: .object(handle), for: caller)
    }
    return REMOVE4resok(cinfo: change)
  }
}
