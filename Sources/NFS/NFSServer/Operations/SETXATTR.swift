import NFSv4

extension MetadataOperations {
  /// SETXATTR (RFC 8276 §8.4.2). Like SETATTR, it first recalls other clients' state on the file.
  func setxattr(
    _ arguments: SETXATTR4args, _ context: inout Context
  ) throws(Nfsstat4) -> SETXATTR4resok {
    let object = try context.object()
    let changed = try barrier.beginChange(of: [object], &context) { context throws(Nfsstat4) in
      try permissions.checkSetExtendedAttributes(of: object, context)
    }
    defer { barrier.endChange(of: changed) }
    let caller = context.caller
    let change = try once(.addsAttribute, arguments.key, in: object, &context) {
      () throws(Nfsstat4) in
      try arguments.value.withUnsafeReadableBytes { value throws(Nfsstat4) in
        try capabilities.xattrs.setExtendedAttribute(
          arguments.key, to: value, arguments.option, of: object, for: caller)
      }
    }
    return SETXATTR4resok(info: change)
  }
}
