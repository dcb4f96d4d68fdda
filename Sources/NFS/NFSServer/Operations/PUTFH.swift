import NFSSessions
import NFSv4
import VFS

extension MetadataOperations {
  /// PUTFH (RFC 8881 §18.19).
  func putfh(_ arguments: PUTFH4args, _ context: inout Context) throws(Nfsstat4) -> Void4 {
    try completeReclaims(on: arguments.object, mayBlock: context.mayBlock)
    do throws(Nfsstat4) {
      context.set(try object(arguments.object, for: context.caller, context))
    } catch .NFS4ERR_WRONGSEC {
      context.set(try object(arguments.object, for: context.caller.withAnyFlavor, context))
      context.hasWrongFlavor = true
    } catch {
      guard error == .NFS4ERR_ACCESS else { throw error }
      guard context.mayBlock else { throw .wouldBlock }
      // New export rules exclude the client, but it must still be able to return its state.
      context.set(try fileSystem.objectUnchecked(arguments.object))
      context.isExcluded = true
    }
    return Void4()
  }

  /// Whether an operation may run although the export of the current filehandle does not list the
  /// caller's flavor (RFC 8881 §2.6.3.1).
  func mayIgnoreFlavor(_ opnum: NfsOpnum4, _ context: Context) -> Bool {
    var client: ClientRecord? { sessions.withTable { $0.client(context.clientid) } }
    var isMachine: Bool { client?.isMachine(context.caller.principal) == true }
    switch opnum {
    // These check the flavor themselves.
    case .OP_LOOKUP, .OP_LOOKUPP, .OP_SECINFO, .OP_SECINFO_NO_NAME, .OP_SAVEFH: return true
    // Linux sends these with CLOSE and DELEGRETURN. It also asks the root for the lease time, with
    // the flavor of its client ID.
    case .OP_GETATTR: return context.isAtRoot || isMachine
    case .OP_SETATTR: return isMachine
    case _ where SessionTable.releasing.contains(bit: Int(opnum.rawValue)):
      return isMachine || client?.usesKerberos == false
    default: return opnum.setsFilehandle
    }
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

extension NfsOpnum4 {
  /// Whether this is a "put filehandle" operation (RFC 8881 §2.6.3.1.1).
  var setsFilehandle: Bool {
    [.OP_PUTFH, .OP_PUTROOTFH, .OP_PUTPUBFH, .OP_RESTOREFH].contains(self)
  }
}
