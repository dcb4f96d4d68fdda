import NFSv4
import Support
import VFS

extension MetadataOperations {
  /// RENAME (RFC 8881 §18.26) from the saved directory to the current one. It counts as a change of
  /// both the renamed file and the replaced one.
  func rename(
    _ arguments: RENAME4args, _ context: inout Context
  ) throws(Nfsstat4) -> RENAME4resok {
    let target = try context.object()
    let source = try context.savedObject()
    guard source.type == .NF4DIR, target.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    try NFS4.checkName(arguments.oldname)
    try NFS4.checkName(arguments.newname)
    let moved = try fileSystem.lookup(arguments.oldname, in: source, for: context.caller)
    let replaced = try existing(arguments.newname, in: target, context)
    let changed = try barrier.beginChange(
      of: [moved] + (replaced.map { [$0] } ?? []), in: [source, target], &context
    ) {
      context throws(Nfsstat4) in
      try permissions.checkDirectoryChange(in: source, losing: moved, context)
      try permissions.checkDirectoryChange(in: target, losing: replaced, context)
      if let replaced { try permissions.checkRemovable(replaced) }
    }
    defer { barrier.endChange(of: changed) }
    if let replaced { try permissions.checkRemovable(replaced) }
    let expected: ExpectedEntry = replaced.map { .object($0.handle) } ?? .nothing
    let caller = context.caller
    let change = try once(
      .links(moved.handle.detached()), arguments.newname, in: target,
      source: (source, arguments.oldname), &context
    ) { () throws(Nfsstat4) in
      try capabilities.namespace.rename(
        arguments.oldname, in: source, to: arguments.newname, in: target,
        expecting: .object(moved.handle),
        replacing: expected, for: caller)
    }
    return RENAME4resok(sourceCinfo: change.source, targetCinfo: change.target)
  }

  /// Looks up a name, returning nil if it does not exist.
  func existing(
    _ name: Component4, in directory: FileSystem.Object, _ context: Context
  ) throws(Nfsstat4) -> FileSystem.Object? {
    do throws(Nfsstat4) {
      let found = try fileSystem.lookup(name, in: directory, for: context.caller)
      guard fileSystem.revalidateTime(of: directory) != nil else { return found }
      // Programs use names as locks, so one that was just removed elsewhere must not count.
      try fileSystem.revalidate(directory, maxAge: now() - context.began)
      return try fileSystem.lookup(name, in: directory, for: context.caller)
    } catch {
      guard error == .NFS4ERR_NOENT else { throw error }
      return nil
    }
  }
}
