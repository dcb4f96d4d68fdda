import NFSv4

extension MetadataOperations {
  /// ACCESS (RFC 8881 §18.1), including the bits for extended attributes (RFC 8276 §8.5).
  func access(_ arguments: ACCESS4args, _ context: Context) throws(Nfsstat4) -> ACCESS4resok {
    let object = try context.object()
    let extended: Access4 = [.XAREAD, .XAWRITE, .XALIST]
    // LOOKUP and DELETE apply only to directories, and EXECUTE only to other types.
    let meaningful: Access4 =
      object.type == .NF4DIR
      ? [.READ, .LOOKUP, .MODIFY, .EXTEND, .DELETE] : [.READ, .MODIFY, .EXTEND, .EXECUTE]
    let supported = arguments.access.intersection(meaningful.union(extended))
    let granted = try fileSystem.access(to: object, wanted: supported.rawValue, for: context.caller)
    if context.isProxied, object.type == .NF4REG,
      !Access4(rawValue: granted).isDisjoint(with: [.READ, .EXECUTE]),
      exportPolicy.isServedPrivately(object)
    {
      let key = PrivateReads.Key(peer: context.clientid, file: object.handle.detached())
      privateReads.granted.withLock { $0[key] = true }
    }
    return ACCESS4resok(
      supported: supported, access: supported.intersection(Access4(rawValue: granted)))
  }
}
