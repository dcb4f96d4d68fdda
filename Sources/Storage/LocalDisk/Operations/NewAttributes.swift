import Accounts
import Exports
import Linux
import NFSv4

/// The attributes that a request sets, validated as far as possible without the file.
struct NewAttributes {
  enum Mode: Hashable {
    case exactly(UInt32)
    /// Changes only the bits in the mask.
    case masked(ModeMasked4)

    /// Returns the resulting mode for an object whose current mode is `old`.
    func applied(to old: UInt32) -> UInt32 {
      switch self {
      case .exactly(let mode): mode
      case .masked(let change): old & ~change.maskBits | change.valueToSet & change.maskBits
      }
    }
  }

  struct ACL {
    var access: PosixACL
    /// A directory's default ACL; nil if new entries inherit nothing.
    var inherited: PosixACL?
  }

  /// The attributes in the request.
  let asked: Bitmap4
  var size: Int64?
  var uid: UInt32?
  var gid: UInt32?
  var mode: Mode?
  /// The umask for a new object. It is ignored if the directory has a default ACL.
  var umask: UInt32 = 0
  var acl: ACL?
  var access = Linux.NewTime.unchanged
  var modify = Linux.NewTime.unchanged

  var setsTimes: Bool { access != .unchanged || modify != .unchanged }

  /// The attributes that store the verifier of an exclusive create.
  static let times = Bitmap4(attributes: [FATTR4.TIME_ACCESS_SET, FATTR4.TIME_MODIFY_SET])

  /// The bits of `mode4`.
  private static let modeBits: UInt32 = 0o7777

  /// - Parameters:
  ///   - supported: the attributes that the file system supports.
  ///   - type: the type of the object.
  ///   - isNew: whether the object is being created.
  init(
    _ attributes: FileAttributes, supported: Bitmap4, type: NfsFtype4, isNew: Bool
  ) throws(Nfsstat4) {
    asked = attributes.present
    guard asked.isSubset(of: supported) else { throw .NFS4ERR_ATTRNOTSUPP }
    guard asked.isSubset(of: FileAttributes.settable) else { throw .NFS4ERR_INVAL }
    if let size = attributes.size {
      switch type {
      case .NF4REG: break
      case .NF4DIR: throw .NFS4ERR_ISDIR
      default: throw .NFS4ERR_INVAL
      }
      guard let bytes = Int64(exactly: size) else { throw .NFS4ERR_FBIG }
      self.size = bytes
    }
    uid = try attributes.owner?.numericID()
    gid = try attributes.ownerGroup?.numericID()
    try setMode(attributes, isNew: isNew)
    if let aces = attributes.acl {
      guard type != .NF4LNK else { throw .NFS4ERR_ATTRNOTSUPP }
      let (access, inherited) = try PosixACL.translate(aces, isDirectory: type == .NF4DIR)
      acl = ACL(access: access, inherited: inherited)
    }
    access = try Self.time(attributes.timeAccessSet)
    modify = try Self.time(attributes.timeModifySet)
  }

  private mutating func setMode(_ attributes: FileAttributes, isNew: Bool) throws(Nfsstat4) {
    let handles = [
      attributes.mode != nil, attributes.modeSetMasked != nil, attributes.modeUmask != nil,
    ]
    guard handles.filter({ $0 }).count <= 1 else { throw .NFS4ERR_INVAL }
    if let mode = attributes.mode {
      guard mode & ~Self.modeBits == 0 else { throw .NFS4ERR_INVAL }
      self.mode = .exactly(mode)
    }
    if let change = attributes.modeSetMasked {
      guard !isNew, (change.maskBits | change.valueToSet) & ~Self.modeBits == 0 else {
        throw .NFS4ERR_INVAL
      }
      self.mode = .masked(change)
    }
    if let new = attributes.modeUmask {
      guard isNew, new.mode & ~Self.modeBits == 0, new.umask & ~0o777 == 0 else {
        throw .NFS4ERR_INVAL
      }
      self.mode = .exactly(new.mode)
      umask = new.umask
    }
  }

  private static func time(_ time: Settime4?) throws(Nfsstat4) -> Linux.NewTime {
    switch time {
    case nil: return .unchanged
    case .serverTime: return .now
    case .clientTime(let time):
      guard time.nseconds < 1_000_000_000 else { throw .NFS4ERR_INVAL }
      return .at(seconds: time.seconds, nanoseconds: time.nseconds)
    }
  }
}

extension FileSystemMount {
  var supportedAttributes: Bitmap4 {
    var all = FileAttributes.provided.union(FileAttributes.settable)
    if !hasACLs { all = Bitmap4(all.word0 & ~(1 << FATTR4.ACL), all.word1, all.word2) }
    if cloneBlockBytes != nil { all.insert(bit: FATTR4.CLONE_BLKSIZE) }
    return all
  }

  var exclusiveCreateAttributes: Bitmap4 { FileAttributes.exclusive(among: supportedAttributes) }
}
