import NFSv4

extension MetadataOperations {
  /// CREATE (RFC 8881 §18.4). Creates a directory, symbolic link or special file and makes it the
  /// current filehandle.
  func create(
    _ arguments: CREATE4args, _ context: inout Context
  ) throws(Nfsstat4) -> CREATE4resok {
    let directory = try context.object()
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    switch arguments.objtype {
    // Regular files are created with OPEN, and named attributes are not supported.
    case .reg, .attrdir, .namedattr: throw .NFS4ERR_BADTYPE
    case .lnk(let text):
      guard !text.isEmpty else { throw .NFS4ERR_INVAL }
      guard !text.contains(0) else { throw .NFS4ERR_BADCHAR }
    default: break
    }
    let attributes = try attributeProvider.decodeSettable(
      arguments.createattrs, on: directory, context)
    guard attributes.size == nil else { throw .NFS4ERR_INVAL }
    try admission.admitCreation()
    let changed = try barrier.beginChange(in: [directory], isAdmitted: true, &context) {
      context throws(Nfsstat4) in
      guard try existing(arguments.objname, in: directory, context) == nil else {
        throw .NFS4ERR_EXIST
      }
      try permissions.checkDirectoryChange(in: directory, context)
    }
    defer { barrier.endChange(of: changed) }
    let caller = context.caller
    let made = try once(
      .creates(arguments.objtype.type), arguments.objname, in: directory, &context,
      created: \.object
    ) { () throws(Nfsstat4) in
      try capabilities.namespace.makeNode(
        arguments.objtype, named: arguments.objname, in: directory, attributes: attributes,
        for: caller)
    }
    if [.NF4DIR, .NF4LNK].contains(made.object.type) {
      recordConsistencyPoint(in: directory, created: made.object, &context)
    }
    context.set(made.object)
    return CREATE4resok(cinfo: made.directoryChange, attrset: made.attributesSet)
  }
}

extension Createtype4 {
  fileprivate var type: NfsFtype4 {
    switch self {
    case .dir: .NF4DIR
    case .lnk: .NF4LNK
    case .fifo: .NF4FIFO
    case .sock: .NF4SOCK
    case .blk: .NF4BLK
    case .chr: .NF4CHR
    case .reg, .attrdir, .namedattr, .undefined: .NF4REG
    }
  }
}
