import Accounts
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS
import XDR

/// A version of one of the RPC programs that make up NFSv3.
struct NFSv3Program: Hashable, Sendable {
  var name: String
  var number: UInt32
  var version: UInt32

  static let rpcbind = Self(name: "rpcbind", number: 100_000, version: 2)
  static let nfs = Self(name: "NFS", number: 100_003, version: 3)
  static let mount = Self(name: "MOUNT", number: 100_005, version: 3)
  static let nlm = Self(name: "NLM", number: 100_021, version: 4)
  static let nsm = Self(name: "NSM", number: 100_024, version: 1)
  static let acl = Self(name: "NFS_ACL", number: 100_227, version: 3)
}

/// The procedures of NFSv3 (RFC 1813 §3.3).
enum NFSv3Procedure: UInt32 {
  case NULL, GETATTR, SETATTR, LOOKUP, ACCESS, READLINK, READ, WRITE, CREATE, MKDIR, SYMLINK
  case MKNOD, REMOVE, RMDIR, RENAME, LINK, READDIR, READDIRPLUS, FSSTAT, FSINFO, PATHCONF, COMMIT
}

/// A call without its XID.
struct NFSv3Request: Sendable {
  let program: NFSv3Program
  let procedure: UInt32
  let credential: OpaqueAuth
  let arguments: [ByteBuffer]

  init(
    _ program: NFSv3Program, _ procedure: UInt32, as user: AuthsysParms? = nil,
    _ encode: (inout XDREncoder) -> Void = { _ in }
  ) {
    var encoder = XDREncoder(capacity: 128)
    encode(&encoder)
    self.program = program
    self.procedure = procedure
    credential = user?.credential ?? .none
    arguments = encoder.finish()
  }

  /// A call of NFS, whose arguments begin with a handle and, for a directory's entry, a name.
  init(
    _ procedure: NFSv3Procedure, _ object: NfsFh4, _ name: [UInt8]? = nil, as user: AuthsysParms,
    _ encode: (inout XDREncoder) -> Void = { _ in }
  ) {
    self.init(.nfs, procedure.rawValue, as: user) {
      object.encode(to: &$0)
      if let name { $0.opaque(name) }
      encode(&$0)
    }
  }
}

/// Decodes the types of RFC 1813 §2.5 and §2.6 into those of NFSv4.
extension XDRDecoder {
  /// The errors that have the same number and meaning in NFSv4.
  private static let commonErrors3: Set<UInt32> = [
    1, 2, 5, 6, 13, 17, 18, 20, 21, 22, 27, 28, 30, 31, 63, 66, 69, 70, 10001, 10003, 10004, 10005,
    10006, 10007, 10008,
  ]

  /// - Throws: the `Nfsstat4` for any status but NFS3_OK, or `XDRError`.
  mutating func nfsstat3() throws {
    let status = try uint32()
    switch status {
    case 0: return
    case 19: throw Nfsstat4.NFS4ERR_NXIO  // NFS3ERR_NODEV
    case 71: throw Nfsstat4.NFS4ERR_MOVED  // NFS3ERR_REMOTE
    default:
      if Self.commonErrors3.contains(status), let error = Nfsstat4(rawValue: status) { throw error }
      throw XDRError.badEnumeration(type: "nfsstat3", value: status)
    }
  }

  /// Like `opaque`, but it ignores the value of the padding, as the clients do that servers are
  /// tested with.
  mutating func opaque3(limit: Int) throws -> ByteBuffer {
    let length = try count(limit: limit)
    var padded = try fixedOpaque((length + 3) & ~3)
    return padded.readSlice(length: length) ?? padded
  }

  mutating func nfsFh3() throws -> NfsFh4 {
    let bytes = try opaque3(limit: 64)
    guard bytes.readableBytes > 0 else { throw XDRError.badValue("an empty handle") }
    return NfsFh4(bytes).detached()
  }

  mutating func postOpFh3() throws -> NfsFh4? { try bool() ? nfsFh3() : nil }

  mutating func nfstime3() throws -> Nfstime4 {
    Nfstime4(seconds: Int64(try uint32()), nseconds: min(try uint32(), 999_999_999))
  }

  mutating func fattr3() throws -> FileAttributes {
    var new = FileAttributes()
    let type = try NfsFtype4(from: &self)
    guard type.rawValue <= NfsFtype4.NF4FIFO.rawValue else { throw XDRError.badValue("ftype3") }
    new.type = type
    new.mode = try uint32() & 0o7777
    new.numlinks = try uint32()
    new.owner = .id(try uint32())
    new.ownerGroup = .id(try uint32())
    let size = try uint64()
    new.size = size
    new.spaceUsed = try uint64()
    new.rawdev = try Specdata4(from: &self)
    new.fsid = Fsid4(major: try uint64(), minor: 0)
    new.fileid = try uint64()
    new.timeAccess = try nfstime3()
    var times = self
    new.change = try times.change3(size: size)
    new.timeModify = try nfstime3()
    new.timeMetadata = try nfstime3()
    return new
  }

  /// Hashes the size with the mtime and the ctime, which come next.
  private mutating func change3(size: UInt64) throws -> Changeid4 {
    mix64(mix64(try mix64(size) ^ uint64()) ^ (try uint64()))
  }

  @discardableResult
  mutating func postOpAttr() throws -> FileAttributes? { try bool() ? fattr3() : nil }

  @discardableResult
  mutating func wccData() throws -> FilerDirectoryChange {
    let before = try bool() ? change3(size: uint64()) : nil
    var change = FilerDirectoryChange(attributes: try postOpAttr())
    if let before, let after = change.attributes?.change { change.atomic = (before, after) }
    return change
  }

  /// Decodes the results of READDIR or READDIRPLUS, including "." and "..".
  mutating func dirlist3(isPlus: Bool) throws -> FilerListing {
    let directory = try postOpAttr()
    let verifier = try uint64()
    var entries: [DirectoryEntry] = []
    while try bool() {
      var attributes = FileAttributes()
      attributes.fileid = try uint64()
      let name = Array(try opaque3(limit: NFS4.OPAQUE_LIMIT).readableBytesView)
      guard !name.isEmpty, !name.contains(0), !name.contains(UInt8(ascii: "/")) else {
        throw XDRError.badValue("filename3")
      }
      let cookie = try uint64()
      let all = isPlus ? try postOpAttr() : nil
      if isPlus, let handle = try postOpFh3(), let all {
        attributes = all
        attributes.filehandle = handle
      }
      entries.append(DirectoryEntry(name: name, cookie: cookie, attributes: attributes))
    }
    return FilerListing(
      entries: entries, verifier: verifier, isEnd: try bool(), directory: directory)
  }
}

/// The attributes that a call sets (`sattr3`).
struct NFSv3NewAttributes {
  static let times = Bitmap4(attributes: [FATTR4.TIME_ACCESS_SET, FATTR4.TIME_MODIFY_SET])
  private static let settable = times.union(
    Bitmap4(attributes: [FATTR4.SIZE, FATTR4.MODE, FATTR4.OWNER, FATTR4.OWNER_GROUP]))

  /// The requested attributes except the ACL, which needs a call of its own.
  let present: Bitmap4
  private let words: [UInt32?]
  private let size: UInt64?
  var access: Settime4?
  var modify: Settime4?

  init(_ attributes: FileAttributes, hasACLs: Bool) throws(Nfsstat4) {
    var plain = attributes
    if hasACLs { plain.acl = nil }
    present = plain.present
    guard present.isSubset(of: Self.settable) else { throw .NFS4ERR_ATTRNOTSUPP }
    words = [plain.mode, try plain.owner?.numericID(), try plain.ownerGroup?.numericID()]
    size = plain.size
    access = plain.timeAccessSet
    modify = plain.timeModifySet
    for case .clientTime(let time)? in [access, modify] where time.nseconds >= 1_000_000_000 {
      throw .NFS4ERR_INVAL
    }
  }

  func encode(to encoder: inout XDREncoder) {
    for word in words { encoder.optional(word) { $1.uint32($0) } }
    encoder.optional(size) { $1.uint64($0) }
    for time in [access, modify] {
      switch time {
      case nil: encoder.uint32(0)
      case .serverTime: encoder.uint32(1)
      case .clientTime(let time):
        encoder.uint32(2)
        // Linux's client also clamps a time to the years from 1970 to 2106.
        encoder.uint32s(UInt32(clamping: time.seconds), time.nseconds)
      }
    }
  }
}

/// The calls of NFS_ACL version 3 (draft-ietf-nfsv4-nfs-acl), which carry POSIX ACLs.
enum NFSv3ACL {
  private static let entryLimit = 1024
  /// The bits of a call's mask that stand for the two lists. The next bit asks for a list's length.
  private static let accessList: UInt32 = 1
  private static let defaultList: UInt32 = 4
  private static let defaultFlag: UInt32 = 0x1000

  static func get(_ object: NfsFh4, as user: AuthsysParms) -> NFSv3Request {
    NFSv3Request(.acl, 1, as: user) {
      object.encode(to: &$0)
      $0.uint32(3 * (accessList | defaultList))
    }
  }

  /// Decodes the results of GETACL that follow the attributes.
  /// - Returns: no entries if the mode says everything, and nil if the filer has left the ACL out.
  static func aces(from reply: inout XDRDecoder, isDirectory: Bool) throws -> [Nfsace4]? {
    guard try reply.uint32() & accessList != 0 else { return nil }
    let (access, inherited) = try (list(from: &reply), list(from: &reply))
    // nfs-ganesha 4.3 sends empty lists where it cannot read ACLs, and ignores SETACL there.
    guard let access else { return nil }
    if inherited == nil, access.mask == nil, access.users.isEmpty, access.groups.isEmpty {
      return []
    }
    return access.aces(isDirectory: isDirectory)
      + (inherited?.aces(isDirectory: true, isDefault: true) ?? [])
  }

  private static func list(from reply: inout XDRDecoder) throws -> PosixACL? {
    _ = try reply.uint32()
    let count = try reply.count(limit: entryLimit, elementBytes: 12)
    guard count > 0 else { return nil }
    var bytes = ByteBuffer(integer: PosixACL.version, endianness: .little)
    for _ in 0..<count {
      let (tag, id, rights) = try (reply.uint32(), reply.uint32(), reply.uint32())
      bytes.writeMultipleIntegers(UInt16(tag & 0xff), UInt16(rights & 7), id, endianness: .little)
    }
    guard var acl = PosixACL(encoded: Array(bytes.readableBytesView)) else {
      throw XDRError.badValue("an invalid ACL")
    }
    // The protocol always has a mask, even where the mode says everything.
    if count == 4, acl.mask == acl.group { acl.mask = nil }
    return acl
  }

  /// Translates NFSv4 entries for an object of the given type.
  static func lists(_ aces: [Nfsace4], for type: NfsFtype4?) throws(Nfsstat4) -> [PosixACL?] {
    guard type != .NF4LNK else { throw .NFS4ERR_ATTRNOTSUPP }
    let (access, inherited) = try PosixACL.translate(aces, isDirectory: type == .NF4DIR)
    for acl in [access, inherited ?? access] {
      guard acl.users.count + acl.groups.count + 4 <= entryLimit else { throw .NFS4ERR_FBIG }
    }
    return [access, inherited]
  }

  static func set(
    _ lists: [PosixACL?], of object: NfsFh4, _ current: FileAttributes, as user: AuthsysParms
  ) -> NFSv3Request {
    let uid = (try? current.owner?.numericID()) ?? 0
    let gid = (try? current.ownerGroup?.numericID()) ?? 0
    return NFSv3Request(.acl, 2, as: user) { encoder in
      object.encode(to: &encoder)
      encoder.uint32(current.type == .NF4DIR ? accessList | defaultList : accessList)
      for (acl, flag) in zip(lists, [0, defaultFlag]) {
        var entries: [(tag: UInt32, id: UInt32, rights: UInt16)] = []
        if let acl {
          entries.append((0x01, uid, acl.owner))
          for user in acl.users { entries.append((0x02, user.id, user.rights)) }
          entries.append((0x04, gid, acl.group))
          for group in acl.groups { entries.append((0x08, group.id, group.rights)) }
          entries.append((0x10, 0, acl.mask ?? acl.group))
          entries.append((0x20, 0, acl.other))
        }
        encoder.count(entries.count)
        encoder.array(entries) {
          $1.uint32s($0.tag | flag, $0.id)
          $1.uint32(UInt32($0.rights))
        }
      }
    }
  }
}
