import NFSv4
import Support
import VFS

extension MetadataOperations {
  /// LOOKUP (RFC 8881 §18.13).
  func lookup(_ arguments: LOOKUP4args, _ context: inout Context) throws(Nfsstat4) -> Void4 {
    let directory = try context.object()
    let found = try object(named: arguments.objname, in: directory, context)
    let isCrossing = found.exportID != directory.exportID
    // This comes first, because an operation that is delayed must leave the context unchanged.
    // A peer cannot relay Kerberos credentials, so such a mount stays here.
    let referral =
      isCrossing && !context.isRelayed && !context.caller.usesKerberos
      ? try referrer.referral(to: found, from: directory, context) : nil
    context.set(found)
    context.referral = referral
    if isCrossing { recordMount(of: found, arguments.objname, context) }
    return Void4()
  }

  /// Reports the first time that a client enters an export, because NFSv4 has no mount operation.
  func recordMount(of root: FileSystem.Object, _ name: Component4?, _ context: Context) {
    let id = root.exportID
    let clientid = context.clientid
    guard id != 0, sessions.withTable({ $0.recordMount(of: id, by: clientid) }) else { return }
    serverState.events?.mounted(export: id, named: name, by: context.caller)
  }

  /// Looks up a name in a directory.
  /// - Throws: also NFS4ERR_DELAY if the lookup would block on an event loop.
  func object(
    named name: Component4, in directory: FileSystem.Object, _ context: Context
  ) throws(Nfsstat4) -> FileSystem.Object {
    if context.mayBlock { return try fileSystem.lookup(name, in: directory, for: context.caller) }
    let known = try fileSystem.cachedLookup(name, in: directory, for: context.caller)
    guard let known else { throw .wouldBlock }
    return known
  }
}
