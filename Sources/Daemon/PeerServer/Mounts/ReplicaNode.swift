import ClusterWire
import NFSState
import NFSv4
import VFS

/// The metadata of a file or directory for one NFS call, taken from a directory object or from a
/// reply of the MDS. It is valid only until that call ends.
final class ReplicaNode: FileObject {
  /// Where a small file's contents are.
  struct BundleLocation: Sendable {
    let name: ObjectName
    let offset: UInt32
  }

  /// The source of the metadata.
  enum Origin: Sendable {
    case directory(ObjectName, DirectoryObject.Flags)
    case mds
    /// The file is open but no longer exists. It can only be closed.
    case stale
  }

  let handle: NfsFh4
  let type: NfsFtype4
  let attributes: FileAttributes
  let origin: Origin
  let caller: Caller
  /// The ACCESS bits that `caller` has; nil if only the MDS can tell.
  let access: UInt32?
  /// The target of a symbolic link, if it is known.
  let target: [UInt8]?
  let bundle: BundleLocation?
  /// A sequence number. Of two nodes for one file, the higher-numbered one is at least as recent.
  let ticket: UInt64

  var exportID: UInt32 { handle.exportID }

  init(
    _ handle: NfsFh4, _ attributes: FileAttributes, origin: Origin, access: UInt32?,
    target: [UInt8]? = nil, bundle: BundleLocation? = nil, for caller: Caller, ticket: UInt64
  ) {
    (self.handle, self.attributes, self.origin) = (handle.detached(), attributes, origin)
    (self.access, self.target, self.bundle) = (access, target, bundle)
    (self.caller, self.ticket) = (caller, ticket)
    type = attributes.type ?? .NF4REG
  }

  /// Describes an entry of a directory; nil if its attributes may not be used.
  convenience init?(entry index: Int, of directory: Directory, for caller: Caller, ticket: UInt64) {
    let entry = directory.object.entries[index]
    guard let attributes = directory.attributes(of: entry) else { return nil }
    let bundle = directory.object.bundles.dropFirst(Int(entry.bundle)).first.map {
      BundleLocation(
        name: ObjectName(.bundle, directory: directory.handle, high: $0.high, low: $0.low),
        offset: entry.offset)
    }
    self.init(
      entry.handle, attributes, origin: .directory(directory.name, entry.flags),
      access: entry.flags.contains(.worldReadable) ? entry.access : nil,
      target: entry.target.isEmpty ? nil : entry.target, bundle: bundle, for: caller, ticket: ticket
    )
  }

  /// Creates a node from a directory's own object. Only world-readable directories have one.
  convenience init(_ directory: Directory, for caller: Caller, ticket: UInt64) {
    var attributes = directory.attributes
    attributes.filehandle = directory.handle
    self.init(
      directory.handle, attributes, origin: .directory(directory.name, [.stable, .worldReadable]),
      access: Access4([.READ, .LOOKUP, .XAREAD, .XALIST]).rawValue, for: caller, ticket: ticket)
  }

  /// Whether a directory object has set this flag.
  func has(_ flag: DirectoryObject.Flags) -> Bool {
    if case .directory(_, let flags) = origin { flags.contains(flag) } else { false }
  }

  /// Whether this is a directory for which the MDS may have an object.
  var mayHaveObject: Bool { type == .NF4DIR && (attributes.mode ?? 0) & 0o555 == 0o555 }

  /// - Throws: NFS4ERR_STALE if the object no longer exists.
  func checkExists() throws(Nfsstat4) {
    if case .stale = origin { throw .NFS4ERR_STALE }
  }
}
