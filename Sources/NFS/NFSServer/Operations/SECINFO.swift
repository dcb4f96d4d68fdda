import NFSv4
import ONCRPC

extension MetadataOperations {
  /// SECINFO (RFC 8881 §18.29). Returns the object's security flavors and consumes the current
  /// filehandle.
  func secinfo(
    _ arguments: SECINFO4args, _ context: inout Context
  ) throws(Nfsstat4) -> SECINFO4resok {
    let directory = try context.object()
    try requireDirectory(directory)
    do throws(Nfsstat4) {
      _ = try fileSystem.lookup(arguments.name, in: directory, for: context.caller)
    } catch {
      // SECINFO is how a client follows up on this error (RFC 8881 §2.6.3.1).
      guard error == .NFS4ERR_WRONGSEC else { throw error }
    }
    context.current = nil
    context.currentStateid = nil
    return flavors
  }

  /// Unlike LOOKUP, SECINFO returns NFS4ERR_NOTDIR even for a symbolic link (RFC 8881 §15.2).
  func requireDirectory(_ object: FileSystem.Object) throws(Nfsstat4) {
    guard object.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
  }

  var flavors: SECINFO4resok {
    SECINFO4resok(flavors: [.flavor(AuthFlavor.sys), .flavor(AuthFlavor.none)])
  }
}
