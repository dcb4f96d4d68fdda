import Coherence
import NFSSessions
import NFSv4
import NIOCore
import XDR

/// The bytes of a COMPOUND that the peer passes on to the MDS, and what kind of call it is. The
/// peer patches only its own stateids, the slots of a new session, and a request for `properties`.
struct Forwarding: Sendable {
  /// What statfs(2) asks for.
  private static let fileSystemAttributes = Bitmap4(attributes: [
    FATTR4.FILES_AVAIL, FATTR4.FILES_FREE, FATTR4.FILES_TOTAL, FATTR4.SPACE_AVAIL,
    FATTR4.SPACE_FREE, FATTR4.SPACE_TOTAL,
  ])

  /// What mount(2) asks for. No operation changes these attributes of a file system.
  static let properties = Bitmap4(attributes: [
    FATTR4.SUPPORTED_ATTRS, FATTR4.FH_EXPIRE_TYPE, FATTR4.LINK_SUPPORT, FATTR4.SYMLINK_SUPPORT,
    FATTR4.LEASE_TIME, FATTR4.ACLSUPPORT, FATTR4.CASE_INSENSITIVE, FATTR4.CASE_PRESERVING,
    FATTR4.MAXFILESIZE, FATTR4.MAXLINK, FATTR4.MAXNAME, FATTR4.MAXREAD, FATTR4.MAXWRITE,
    FATTR4.TIME_DELTA, FATTR4.FS_LAYOUT_TYPES, FATTR4.LAYOUT_BLKSIZE, FATTR4.SUPPATTR_EXCLCREAT,
    FATTR4.CLONE_BLKSIZE, FATTR4.CHANGE_ATTR_TYPE, FATTR4.XATTR_SUPPORT, FATTR4.OPEN_ARGUMENTS,
  ])

  /// The size from which a READ or WRITE is worth a further connection to the MDS.
  private static let bulkBytes = 128 << 10

  /// The arguments as the client has sent them.
  let received: ByteBuffer
  private var message: Splice
  /// The values that may have to be patched, in their order: a stateid, the arguments of
  /// CREATE_SESSION, or the mask of a GETATTR.
  private var patches: [Operations.Operation] = []
  /// The session that it is sent in.
  private(set) var sessionid: Sessionid4?
  /// Whether it changes nothing, so that it does no harm if it runs late or twice.
  private(set) var isReadOnly = true
  /// Whether it changes a file, a name or a lock.
  private(set) var isChange = false
  private(set) var writes = false
  /// Whether it opens a file or reclaims a lock. It must not wait for PROXY_REOPEN, which a
  /// restarted MDS can delay until the client has reclaimed everything.
  private(set) var mayReclaim = false
  /// Whether it uses no stateid and creates no state.
  private var isStateless = true
  private var isBulk = false
  private var createsSession = false
  /// The attributes that it asks for and the place of the filehandle, if it does nothing else.
  private var query: (mask: Bitmap4, handle: XDRDecoder)?

  init(_ arguments: ByteBuffer) {
    received = arguments
    message = Splice(arguments)
    var operations = Operations(arguments)
    var (count, handle) = (0, XDRDecoder?.none)
    while let operation = operations.next() {
      add(operation)
      if count == 0 { sessionid = operation.arguments(SEQUENCE.self)?.sessionid }
      if count == 1, sessionid != nil, operation.opnum == .OP_PUTFH { handle = operation.rest }
      if count == 2, operations.remainingCount == 0, let handle,
        let mask = operation.arguments(GETATTR.self)?.attrRequest
      {
        query = (mask, handle)
        if wantedProperties != nil { patches.append(operation) }
      }
      count += 1
    }
    guard operations.remainingCount > 0 else { return }
    // The MDS reports the error. It must not run anything that the peer has not seen.
    var start = XDRDecoder(arguments)
    message.edit(CompoundArguments.self, at: &start) { $0.operationCount = count + 1 }
  }

  private mutating func add(_ operation: Operations.Operation) {
    func stateid(at offset: Int) {
      patches.append(.init(opnum: operation.opnum, rest: operation.field(at: offset)))
    }
    if operation.opnum.isChange { isChange = true }
    if operation.rest.remainingBytes >= Self.bulkBytes { isBulk = true }
    switch operation.opnum {
    case .OP_SEQUENCE, .OP_PUTFH, .OP_GETFH, .OP_GETATTR: return
    case .OP_SAVEFH, .OP_RESTOREFH, .OP_CREATE, .OP_LINK, .OP_REMOVE, .OP_RENAME, .OP_SETXATTR,
      .OP_REMOVEXATTR:
      return isReadOnly = false
    case .OP_PUTROOTFH, .OP_LOOKUP, .OP_LOOKUPP, .OP_ACCESS, .OP_READDIR, .OP_READLINK:
      return isStateless = false
    case .OP_READ, .OP_READ_PLUS:
      stateid(at: 0)
      // The count follows the stateid and the offset.
      if operation.field(at: 24).nextUInt32 ?? 0 >= Self.bulkBytes { isBulk = true }
      return isStateless = false
    case .OP_WRITE, .OP_SETATTR, .OP_OPEN_DOWNGRADE, .OP_SEEK, .OP_ALLOCATE, .OP_DEALLOCATE,
      .OP_FREE_STATEID, .OP_DELEGRETURN:
      if operation.opnum == .OP_WRITE { writes = true }
      stateid(at: 0)
    case .OP_CLOSE: stateid(at: 4)
    case .OP_COPY, .OP_CLONE: [0, 16].forEach(stateid)
    case .OP_TEST_STATEID:
      for index in 0..<Int(operation.rest.nextUInt32 ?? 0) { stateid(at: 4 + 16 * index) }
    case .OP_LOCK:
      let lock = operation.arguments(LOCK.self)
      if lock?.reclaim == true { mayReclaim = true }
      if case .openOwner = lock?.locker { stateid(at: 32) }
    case .OP_OPEN:
      mayReclaim = true
      // The share access follows the seqid.
      let access = operation.field(at: 4).nextUInt32 ?? 0
      if access & OPEN4.SHARE_ACCESS_WRITE != 0 { isChange = true }
    case .OP_CREATE_SESSION:
      createsSession = true
      patches.append(operation)
    default: break
    }
    isReadOnly = false
    isStateless = false
  }

  /// The bytes to send. Call `translate` first.
  var pieces: [ByteBuffer] { message.pieces }

  /// Whether it is a change whose reply a new leader can give from its journal of intents.
  var outlastsSession: Bool { isChange && isStateless }

  /// The attributes that the client has asked for, if the COMPOUND does nothing else and they are
  /// all `properties`. The MDS is then asked for all of those.
  var wantedProperties: Bitmap4? {
    query.flatMap { !$0.mask.isEmpty && $0.mask.isSubset(of: Self.properties) ? $0.mask : nil }
  }

  /// Returns the connection that the COMPOUND should take from a relay of `session`.
  /// - Parameter isMDSFar: if so, data takes the session's shared connection, because an idle
  ///   connection starts slowly.
  func path(in session: MountSession?, isMDSFar: Bool) -> Relay.Path {
    guard let session, session.id == sessionid, !createsSession else { return .own }
    return isBulk && !isMDSFar ? .preferablyOwn : .any
  }

  /// Makes a request for the attributes of a file's file system name a directory instead.
  mutating func askAboutFileSystem(at directory: NfsFh4) {
    guard var query, query.mask.isSubset(of: Self.fileSystemAttributes) else { return }
    message.edit(NfsFh4.self, at: &query.handle) { $0 = directory }
  }

  /// Applies the patches.
  /// - Parameter stateid: returns the MDS's stateid for the one that an operation has.
  mutating func translate(
    _ stateid: (Stateid4, NfsOpnum4) throws(Detour) -> Stateid4 = { sent, _ in sent }
  ) throws(Detour) {
    for patch in exchange(&patches, with: []) {
      var decoder = patch.rest
      switch patch.opnum {
      case .OP_GETATTR: message.edit(Bitmap4.self, at: &decoder) { $0 = Self.properties }
      case .OP_CREATE_SESSION:
        message.edit(CREATE_SESSION4args.self, at: &decoder) {
          if (1..<UInt32.max).contains($0.foreChanAttrs.maxrequests) {
            $0.foreChanAttrs.maxrequests += 1
          }
        }
      default:
        try message.edit(Stateid4.self, at: &decoder) { sent throws(Detour) in
          sent = try stateid(sent, patch.opnum)
        }
      }
    }
  }
}
