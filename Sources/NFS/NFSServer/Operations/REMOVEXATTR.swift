import NFSv4

extension MetadataOperations {
  /// REMOVEXATTR (RFC 8276 §8.4.4). See SETXATTR.
  func removexattr(
    _ arguments: REMOVEXATTR4args, _ context: inout Context
  ) throws(Nfsstat4) -> REMOVEXATTR4resok {
    let object = try context.object()
    let changed = try barrier.beginChange(of: [object], &context) { context throws(Nfsstat4) in
      try permissions.checkSetExtendedAttributes(of: object, context)
    }
    defer { barrier.endChange(of: changed) }
    let name = arguments.name
    let caller = context.caller
    let change = try once(.removesAttribute, name, in: object, &context) { () throws(Nfsstat4) in
      try capabilities.xattrs.removeExtendedAttribute(name, of: object, for: caller)
    }
    return REMOVEXATTR4resok(info: change)
  }
}
