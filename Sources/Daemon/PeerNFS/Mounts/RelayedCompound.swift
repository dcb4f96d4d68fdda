import Coherence
import NFSv4
import NIOCore
import XDR

/// Replaces values in an encoded message without copying the rest, which can hold file data.
struct Splice: Sendable {
  private var done: [ByteBuffer] = []
  private var rest: ByteBuffer

  init(_ message: ByteBuffer) { rest = message }

  /// The bytes to send.
  var pieces: [ByteBuffer] { done + [rest] }

  /// Decodes a value of the message, and encodes it again if `body` has changed it. Values must be
  /// edited in their order.
  /// - Returns: the new value; nil if it is malformed.
  @discardableResult
  mutating func edit<Value: XDRCodable & Equatable, Failure>(
    _: Value.Type, at decoder: inout XDRDecoder, _ body: (inout Value) throws(Failure) -> Void
  ) throws(Failure) -> Value? {
    let skipped = rest.readableBytes - decoder.remainingBytes
    assert(skipped >= 0)
    guard let old = try? Value(from: &decoder) else { return nil }
    var new = old
    try body(&new)
    guard new != old, let start = rest.readSlice(length: skipped) else { return new }
    var encoder = XDREncoder()
    new.encode(to: &encoder)
    done += [start] + encoder.finish()
    rest = decoder.remainder
    return new
  }
}

/// The arguments of a COMPOUND that is about to be relayed, with the position of each operation.
struct RelayedCompound: Sendable {
  struct Operation: Sendable {
    let opnum: NfsOpnum4
    /// The operation's arguments as the client has sent them, and everything that follows.
    fileprivate let rest: XDRDecoder

    func arguments<Op: NfsOperation>(_ operation: Op.Type) -> Op.Arguments? {
      var decoder = rest
      return opnum == Op.opnum ? try? Op.Arguments(from: &decoder) : nil
    }
  }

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

  private var message: Splice
  let minorversion: UInt32
  /// The operations up to the first one that cannot be decoded.
  private(set) var operations: [Operation] = []

  /// - Returns: nil if the header is malformed.
  init?(_ arguments: ByteBuffer) {
    var decoder = XDRDecoder(arguments)
    var start = decoder
    guard let header = try? CompoundArguments(from: &decoder) else { return nil }
    message = Splice(arguments)
    minorversion = header.minorversion
    while operations.count < header.operationCount {
      let opnum = (try? decoder.uint32()).flatMap(NfsOpnum4.init) ?? .OP_ILLEGAL
      let operation = Operation(opnum: opnum, rest: decoder)
      guard (try? OperationCatalogue.skipArguments(of: opnum, from: &decoder)) == true else {
        // The MDS reports the error. It must not run anything that the peer has not seen.
        let count = operations.count + 1
        message.edit(CompoundArguments.self, at: &start) { $0.operationCount = count }
        break
      }
      operations.append(operation)
    }
  }

  /// The bytes to send.
  var arguments: [ByteBuffer] { message.pieces }

  /// Whether the COMPOUND changes nothing, so that it does no harm if it runs late or twice.
  var isReadOnly: Bool {
    operations.allSatisfy {
      switch $0.opnum {
      case .OP_SEQUENCE, .OP_PUTFH, .OP_PUTROOTFH, .OP_GETFH, .OP_LOOKUP, .OP_LOOKUPP, .OP_GETATTR,
        .OP_ACCESS, .OP_READ, .OP_READ_PLUS, .OP_READDIR, .OP_READLINK:
        true
      default: false
      }
    }
  }

  /// Whether the COMPOUND changes a file, a name or a lock.
  var isChange: Bool {
    operations.contains { $0.opnum.isChange || $0.arguments(OPEN.self)?.isChange == true }
  }

  /// The session that the COMPOUND is sent in.
  var sessionid: Sessionid4? { operations.first?.arguments(SEQUENCE.self)?.sessionid }

  /// Returns the connection that the COMPOUND should take from a relay of `session`.
  /// - Parameter isMDSFar: if so, data shares the trunk, because an idle connection starts slowly.
  func path(in session: MountSession?, isMDSFar: Bool) -> Relay.Path {
    guard let session, session.id == sessionid,
      !operations.contains(where: { $0.opnum == .OP_CREATE_SESSION })
    else { return .own }
    let isBulk = operations.contains {
      let count = $0.arguments(READ.self)?.count ?? $0.arguments(READ_PLUS.self)?.count
      return count.map(Int.init) ?? $0.rest.remainingBytes >= Self.bulkBytes
    }
    return isBulk && !isMDSFar ? .preferablyOwn : .any
  }

  /// Whether the COMPOUND is a change whose reply a new leader can give from its journal of
  /// intents. Such a COMPOUND uses no stateid and creates no state.
  var outlastsSession: Bool {
    isChange
      && operations.allSatisfy {
        switch $0.opnum {
        case .OP_SEQUENCE, .OP_PUTFH, .OP_SAVEFH, .OP_RESTOREFH, .OP_GETFH, .OP_GETATTR, .OP_CREATE,
          .OP_LINK, .OP_REMOVE, .OP_RENAME, .OP_SETXATTR, .OP_REMOVEXATTR:
          true
        default: false
        }
      }
  }

  /// Whether the COMPOUND opens a file or reclaims a lock. It must not wait for PROXY_REOPEN, which
  /// a restarted MDS can delay until the client has reclaimed everything.
  var mayReclaim: Bool {
    operations.contains { $0.opnum == .OP_OPEN || $0.arguments(LOCK.self)?.reclaim == true }
  }

  /// The attributes that the client has asked for, if the COMPOUND does nothing else.
  private var wantedAttributes: Bitmap4? {
    guard operations.lazy.map(\.opnum).elementsEqual([.OP_SEQUENCE, .OP_PUTFH, .OP_GETATTR]) else {
      return nil
    }
    return operations[2].arguments(GETATTR.self)?.attrRequest
  }

  /// Like `wantedAttributes`, if they are all `properties`. The MDS is then asked for all of those.
  var wantedProperties: Bitmap4? {
    wantedAttributes.flatMap { !$0.isEmpty && $0.isSubset(of: Self.properties) ? $0 : nil }
  }

  /// Makes a request for the attributes of a file's file system name a directory instead.
  mutating func askAboutFileSystem(at directory: NfsFh4) {
    guard wantedAttributes?.isSubset(of: Self.fileSystemAttributes) == true else { return }
    var decoder = operations[1].rest
    message.edit(PUTFH4args.self, at: &decoder) { $0.object = directory }
  }

  /// Replaces every stateid that can be that of an open or a delegation, adds the peer's slot to
  /// new sessions, and widens a request for `properties`.
  mutating func translate(_ stateid: (Stateid4, NfsOpnum4) throws(Detour) -> Stateid4)
    throws(Detour)
  {
    for operation in operations {
      var decoder = operation.rest
      func replace<Value: XDRCodable & Equatable>(_ fields: WritableKeyPath<Value, Stateid4>...)
        throws(Detour)
      {
        try message.edit(Value.self, at: &decoder) { value throws(Detour) in
          for field in fields {
            value[keyPath: field] = try stateid(value[keyPath: field], operation.opnum)
          }
        }
      }
      switch operation.opnum {
      // Their arguments start with the stateid.
      case .OP_READ, .OP_READ_PLUS, .OP_WRITE, .OP_SETATTR, .OP_OPEN_DOWNGRADE, .OP_SEEK,
        .OP_ALLOCATE, .OP_DEALLOCATE, .OP_FREE_STATEID, .OP_DELEGRETURN:
        try replace(\Stateid4.self)
      case .OP_CLOSE: try replace(\CLOSE4args.openStateid)
      case .OP_COPY: try replace(\COPY4args.srcStateid, \.dstStateid)
      case .OP_CLONE: try replace(\CLONE4args.srcStateid, \.dstStateid)
      case .OP_LOCK:
        try message.edit(LOCK4args.self, at: &decoder) { arguments throws(Detour) in
          guard case .openOwner(var locker) = arguments.locker else { return }
          locker.openStateid = try stateid(locker.openStateid, .OP_LOCK)
          arguments.locker = .openOwner(locker)
        }
      case .OP_TEST_STATEID:
        try message.edit(TEST_STATEID4args.self, at: &decoder) { arguments throws(Detour) in
          for (index, sent) in arguments.stateids.enumerated() {
            arguments.stateids[index] = try stateid(sent, .OP_TEST_STATEID)
          }
        }
      case .OP_GETATTR where wantedProperties != nil:
        message.edit(Bitmap4.self, at: &decoder) { $0 = Self.properties }
      case .OP_CREATE_SESSION:
        message.edit(CREATE_SESSION4args.self, at: &decoder) {
          if (1..<UInt32.max).contains($0.foreChanAttrs.maxrequests) {
            $0.foreChanAttrs.maxrequests += 1
          }
        }
      default: break
      }
    }
  }
}
