import NFSv4

extension MetadataOperations {
  /// ACCESS (RFC 8881 §18.1), including the bits for extended attributes (RFC 8276 §8.5).
  func access(_ arguments: ACCESS4args, _ context: Context) throws(Nfsstat4) -> ACCESS4resok {
    let object = try context.object()
    let supported = arguments.access.applicable(to: object.type)
    let granted = try fileSystem.access(to: object, wanted: supported.rawValue, for: context.caller)
    if granted & Access4([.READ, .EXECUTE]).rawValue != 0 {
      kerberosReaders.record(context, now: now())
    }
    return ACCESS4resok(
      supported: supported, access: supported.intersection(Access4(rawValue: granted)))
  }
}
