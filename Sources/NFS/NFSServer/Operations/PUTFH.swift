import NFSv4
import VFS

extension MetadataOperations {
  /// PUTFH (RFC 8881 §18.19).
  func putfh(_ arguments: PUTFH4args, _ context: inout Context) throws(Nfsstat4) -> Void4 {
    do throws(Nfsstat4) {
      context.set(try object(arguments.object, for: context.caller, context))
    } catch {
      guard error == .NFS4ERR_ACCESS else { throw error }
      guard context.mayBlock else { throw .wouldBlock }
      // New export rules exclude the client, but it must still be able to return its state.
      context.set(try fileSystem.objectUnchecked(arguments.object))
      context.isExcluded = true
    }
    return Void4()
  }

  /// GETFH (RFC 8881 §18.8).
  func getfh(_: Void4, _ context: Context) throws(Nfsstat4) -> GETFH4resok {
    GETFH4resok(object: try context.object().handle)
  }

  /// Resolves a filehandle, checking that the caller may use its export.
  func object(
    _ handle: NfsFh4, for caller: Caller, _ context: Context
  ) throws(Nfsstat4) -> FileSystem.Object {
    if context.mayBlock { return try fileSystem.object(handle, for: caller) }
    guard let known = try fileSystem.cachedObject(handle, for: caller) else {
      throw .wouldBlock
    }
    return known
  }
}
