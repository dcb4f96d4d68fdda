import Accounts
import Glibc
import Linux
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC
import XDR

/// A blocking connection to the server of an NFS mount, for calls that the kernel cannot be made to
/// send. It holds no opens or locks, so the filer drops its session when the lease ends.
struct FilerConnection: Sendable {
  /// The filer has refused one call. After any other error, the connection is unusable.
  struct Refusal: Error, CustomStringConvertible {
    let status: UInt32
    var description: String { "the filer has replied with NFS error \(status)" }
  }

  private static let timeoutSeconds = 5
  private static let replyLimitBytes = 128 << 10
  /// The size of NFSv3's `fattr3`.
  private static let attributeBytes = 84
  private static let root = AuthsysParms(uid: 0, gid: 0)

  private let socket: Descriptor
  /// Nil for NFSv3.
  private let minorversion: UInt32?
  private var sequence: SEQUENCE4args?
  /// The maximum number of operations in a request.
  private var operationLimit = 3
  private var xid = UInt32.random(in: 0...UInt32.max)

  /// - Parameter wanted: the version of NFSv4 to use instead of the mount's version.
  init(to mount: MountInfo, minorversion wanted: UInt32? = nil) throws {
    // Never send in the clear what the mount protects.
    guard !mount.isProtected else { throw ClientError.unusable("the mount uses Kerberos or TLS") }
    let isTCP = mount.superblockOption("proto")?.hasPrefix("tcp") == true
    let port = mount.superblockOption("port").flatMap { Int($0) } ?? 0
    socket = Descriptor(
      try ReservedPort.connect(
        toAddress: mount.superblockOption("addr") ?? "", port: isTCP && port != 0 ? port : 2049
      ) { socket in
        var limit = timeval(tv_sec: Self.timeoutSeconds, tv_usec: 0)
        for option in [SO_SNDTIMEO, SO_RCVTIMEO] {
          setsockopt(socket, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
        }
      })
    minorversion =
      wanted ?? mount.superblockOption("vers").flatMap { UInt32($0.dropFirst("4.".count)) }
    guard let minorversion, minorversion > 0 else { return }
    let name = "p2pnfs ACL reader \(UInt64.random(in: 0...UInt64.max))"
    var session = SessionParameters(
      owner: ClientOwner4(verifier: 0, ownerid: Array(name.utf8)), minorversion: minorversion)
    session.sessionFlags = []
    session.foreChannel.maxrequests = 1
    session.foreChannel.maxoperations = UInt32(NFS4.compoundOperationLimit)
    var results = try compound(as: Self.root) { $0.append(EXCHANGE_ID.self, session.exchangeId) }
    let client = try results.next(EXCHANGE_ID.self)
    let arguments = session.createSession(client.clientid, sequence: client.sequenceid)
    results = try compound(as: Self.root) { $0.append(CREATE_SESSION.self, arguments) }
    let created = try results.next(CREATE_SESSION.self)
    operationLimit = Int(created.foreChanAttrs.maxoperations)
    sequence = SEQUENCE4args(
      sessionid: created.sessionid, sequenceid: 0, slotid: 0,
      highestSlotid: 0, cachethis: false)
  }

  /// Returns the filer's handle of an object.
  static func handle(of object: Descriptor) throws(Errno) -> NfsFh4 {
    // The kernel's handle has the file ID, the type, and the length and bytes of the filer's.
    var bytes = ByteBuffer(bytes: try Linux.handle(of: object, limitBytes: 128).bytes.dropFirst(12))
    guard let handle = bytes.readLengthPrefixedSlice(endianness: .host, as: UInt16.self) else {
      throw Errno(EACCES)
    }
    return NfsFh4(handle)
  }

  /// Makes an NFSv4 filer recall a file's write delegation, by reading as another client. It waits
  /// for up to three seconds.
  mutating func recallDelegation(of file: Descriptor, as user: CallerIdentity) throws {
    let handle = try Self.handle(of: file)
    for _ in 0..<30 {
      switch try read(handle, at: 0, 1, as: user) {
      case .success: return
      case .failure(.NFS4ERR_DELAY): usleep(100_000)
      case .failure(let status): throw status
      }
    }
  }

  /// Sends one READ without an open, and returns the data or the filer's error.
  mutating func read(_ handle: NfsFh4, at offset: UInt64, _ count: Int, as user: CallerIdentity)
    throws -> Result<ByteBuffer, Nfsstat4>
  {
    let user = Self.credential(of: user)
    guard minorversion != nil else {
      // RFC 1813 §3.3.6. NFSv4 has kept the numbers of its errors.
      var encoder = XDREncoder()
      handle.encode(to: &encoder)
      encoder.uint64(offset)
      encoder.count(count)
      var reply = XDRDecoder(
        try call(program: NFS4.program, version: 3, proc: 6, encoder.finishContiguous(), as: user))
      let status = try reply.uint32()
      guard status == 0 else {
        return .failure(Nfsstat4(rawValue: .init(clamping: status)) ?? .NFS4ERR_IO)
      }
      if try reply.bool() { _ = try reply.fixedOpaque(Self.attributeBytes) }
      _ = try (count: reply.uint32(), isEnd: reply.bool())
      return .success(try reply.opaque(limit: count))
    }
    var results = try compound(as: user) {
      $0.append(PUTFH.self, PUTFH4args(object: handle))
      $0.append(READ.self, READ4args(stateid: .anonymous, offset: offset, count: UInt32(count)))
    }
    do {
      _ = try results.next(PUTFH.self)
      return .success(try results.next(READ.self).data.first ?? ByteBuffer())
    } catch {
      guard case .status(let status, _) = error else { throw error }
      return .failure(status)
    }
  }

  /// Starts to recall the write delegations of files. Those gone or unreadable are skipped.
  /// - Parameter found: receives the index of each file that has a write delegation.
  mutating func recallDelegations(
    of handles: [NfsFh4], as user: CallerIdentity, found: (Int) -> Void
  ) throws {
    var rest = handles[...]
    while !rest.isEmpty {
      let batch = rest.prefix(max(1, (operationLimit - 1) / 2))
      let results = try compound(as: Self.credential(of: user)) {
        for handle in batch {
          $0.append(PUTFH.self, PUTFH4args(object: handle))
          $0.append(READ.self, READ4args(stateid: .anonymous, offset: 0, count: 0))
        }
      }
      // The results end with the first operation that has failed.
      rest = rest.dropFirst(min(batch.count, max(1, results.count / 2)))
      if results.status == .NFS4ERR_DELAY { found(rest.startIndex - 1) }
    }
  }

  /// Whether the filer can delegate the timestamps of an object's file system (RFC 9754 §5).
  mutating func delegatesTimestamps(of object: Descriptor) throws -> Bool {
    let handle = try Self.handle(of: object)
    let mask = Bitmap4(attributes: [FATTR4.SUPPORTED_ATTRS])
    var results = try compound(as: Self.root) {
      $0.append(PUTFH.self, PUTFH4args(object: handle))
      $0.append(GETATTR.self, GETATTR4args(attrRequest: mask))
    }
    _ = try results.next(PUTFH.self)
    return try Bitmap4(xdr: results.next(GETATTR.self).objAttributes.attrVals)
      .contains(bit: FATTR4.TIME_DELEG_MODIFY)
  }

  private static func credential(of user: CallerIdentity) -> AuthsysParms {
    AuthsysParms(
      uid: user.uid, gid: user.gid, gids: Array(user.groups.prefix(AuthsysParms.gidsLimit)))
  }

  /// Returns an object's ACLs in the form that getxattr(2) gives them.
  mutating func acls(of handle: NfsFh4, as user: CallerIdentity) throws -> FilerACLs.Values {
    let user = Self.credential(of: user)
    guard minorversion != nil else { return try posixACLs(of: handle, as: user) }
    var results = try compound(as: user) {
      $0.append(PUTFH.self, PUTFH4args(object: handle))
      $0.append(GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.ACL])))
    }
    let found: Fattr4
    do {
      _ = try results.next(PUTFH.self)
      found = try results.next(GETATTR.self).objAttributes
    } catch {
      guard case .status(let status, _) = error else { throw error }
      throw Refusal(status: UInt32(status.rawValue))
    }
    // The file system has ACLs, so the filer is hiding this one from this user.
    guard found.attrmask.contains(bit: FATTR4.ACL) else {
      throw Refusal(status: UInt32(Nfsstat4.NFS4ERR_ACCESS.rawValue))
    }
    return ["system.nfs4_acl": Array(found.attrVals.readableBytesView)]
  }

  /// GETACL of the NFS_ACL program, version 3 (draft-ietf-nfsv4-nfs-acl).
  private mutating func posixACLs(of handle: NfsFh4, as user: AuthsysParms) throws
    -> FilerACLs.Values
  {
    let bothListsWithCounts: UInt32 = 0xf
    var encoder = XDREncoder()
    handle.encode(to: &encoder)
    encoder.uint32(bothListsWithCounts)
    var reply = XDRDecoder(
      try call(program: 100_227, version: 3, encoder.finishContiguous(), as: user))
    let status = try reply.uint32()
    guard status == 0 else { throw Refusal(status: status) }
    if try reply.bool() { _ = try reply.fixedOpaque(Self.attributeBytes) }
    guard try reply.uint32() & 1 != 0 else { throw ClientError.malformed("GETACL without an ACL") }
    var values = FilerACLs.Values()
    for name in [PosixACL.accessName, PosixACL.defaultName] {
      _ = try reply.uint32()
      let entries = try reply.array(limit: 1024) { reply throws(XDRError) in
        (tag: try reply.uint32(), id: try reply.uint32(), rights: try reply.uint32())
      }
      if entries.isEmpty { continue }
      var bytes = ByteBuffer(integer: PosixACL.version, endianness: .little)
      for entry in entries {
        bytes.writeMultipleIntegers(
          UInt16(entry.tag & 0xff), UInt16(entry.rights & 7), entry.id, endianness: .little)
      }
      guard var acl = PosixACL(encoded: Array(bytes.readableBytesView)) else {
        throw ClientError.malformed("GETACL with an invalid ACL")
      }
      // The protocol always has a mask, and an ACL even where the mode says everything.
      if entries.count == 4, acl.mask == acl.group { acl.mask = nil }
      if name == PosixACL.accessName, acl.mask == nil, (acl.users + acl.groups).isEmpty { continue }
      values[String(decoding: name, as: UTF8.self)] = acl.encoded
    }
    return values
  }

  private mutating func compound(as user: AuthsysParms, _ build: (inout CompoundBuilder) -> Void)
    throws -> CompoundResults
  {
    var builder = CompoundBuilder(minorversion: minorversion ?? 0)
    sequence?.sequenceid &+= 1
    if let sequence { builder.append(SEQUENCE.self, sequence) }
    build(&builder)
    var results = try CompoundResults(
      try call(program: NFS4.program, version: NFS4.version, builder.finish(), as: user))
    if sequence != nil { _ = try results.next(SEQUENCE.self) }
    return results
  }

  /// Calls a procedure. Number 1 is both COMPOUND and GETACL.
  private mutating func call(
    program: UInt32, version: UInt32, proc: UInt32 = 1, _ arguments: ByteBuffer,
    as user: AuthsysParms
  ) throws -> ByteBuffer {
    xid &+= 1
    var encoder = XDREncoder()
    encoder.uint32(0)
    RPCCall(
      xid: xid, prog: program, vers: version, proc: proc, cred: user.credential,
      arguments: arguments
    ).encode(to: &encoder)
    var request = encoder.finishContiguous()
    request.setInteger(recordMark(recordBytes: request.readableBytes - 4), at: request.readerIndex)
    let number = socket.number
    while request.readableBytes > 0 {
      try request.readWithUnsafeReadableBytes {
        try Self.transferred(send(number, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)))
      }
    }
    var records = RecordAssembler(recordLimitBytes: Self.replyLimitBytes)
    while true {
      var bytes = ByteBuffer()
      try bytes.writeWithUnsafeMutableBytes(minimumWritableBytes: 4096) {
        try Self.transferred(recv(number, $0.baseAddress, $0.count, 0))
      }
      records.append(bytes)
      guard let record = try records.next() else { continue }
      guard case .reply(let reply) = try RPCMessage(record: record), reply.xid == xid else {
        throw ClientError.malformed("not the reply to the call")
      }
      guard reply.status == .success else { throw ClientError.unusable("RPC: \(reply.status)") }
      return reply.results
    }
  }

  private static func transferred(_ count: Int) throws -> Int {
    if count > 0 { return count }
    let code = count == 0 ? ECONNRESET : errno
    if code == EINTR { return 0 }
    throw ClientError.disconnected(Errno(code == EAGAIN ? ETIMEDOUT : code).text)
  }
}
