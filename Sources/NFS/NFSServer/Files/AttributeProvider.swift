import ClusterWire
import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

/// Produces the attributes that clients see: those of the file system and those of the server.
final class AttributeProvider<FileSystem: VirtualFileSystem>: StateAccess {
  let serverState: ServerState<FileSystem>
  private let fileSystem: FileSystem
  private let policy: MetadataPolicy
  private let cluster: any ClusterQueries
  private let servePolicy: any ServePolicy<FileSystem.Object>
  private let firstReads = TableLock(FirstReads())

  init(serverState: ServerState<FileSystem>, policy: MetadataPolicy, cluster: any ClusterQueries) {
    self.serverState = serverState
    self.fileSystem = serverState.fileSystem
    self.policy = policy
    self.cluster = cluster
    self.servePolicy = serverState.servePolicy
  }

  /// Returns an object's attributes as they may be reported to a client.
  /// - Throws: NFS4ERR_DELAY while data servers may serve an outdated version.
  func reportableAttributes(
    of object: FileSystem.Object, mask: Bitmap4, _ context: inout Context
  ) throws(Nfsstat4) -> FileAttributes {
    let isVersion = object.type == .NF4REG && !mask.intersection(ServerAttributes.writers).isEmpty
    var attributes =
      isVersion
      ? try versionAttributes(of: object, mask: mask, &context)
      : try fileSystem.attributes(of: object, mask: mask)
    try addServerAttributes(of: object, mask: mask, to: &attributes, context)
    try nameOwners(in: &attributes, mask: mask, context)
    return attributes
  }

  /// Gives a Kerberos client names instead of numeric IDs, which may differ on its host.
  func nameOwners(in attributes: inout FileAttributes, mask: Bitmap4, _ context: Context)
    throws(Nfsstat4)
  {
    guard context.caller.usesKerberos, !mask.intersection(ServerAttributes.owners).isEmpty else {
      return
    }
    try fileSystem.nameOwners(in: &attributes)
  }

  private func versionAttributes(
    of object: FileSystem.Object, mask: Bitmap4, _ context: inout Context
  ) throws(Nfsstat4) -> FileAttributes {
    let handles = CollectionOfOne(object.handle) + fileSystem.otherHandles(of: object)
    let mask = mask.union(Bitmap4(attributes: [FATTR4.CHANGE]))
    var attributes =
      context.hasUncommittedWrite
      ? try fileSystem.attributesAfterWrite(of: object, mask: mask)
      : try fileSystem.attributes(of: object, mask: mask)
    guard let change = attributes.change else { return attributes }
    for file in handles {
      guard let reported = reportableChange(change, of: file, to: context.clientid) else {
        throw context.parking.park(until: .cleared(file.detached()))
      }
      if reported != change { attributes.change = reported }
    }
    return attributes
  }

  /// Returns the change attribute to report to a client for a regular file; nil if it must wait.
  func reportableChange(_ change: Changeid4, of file: NfsFh4, to clientid: Clientid4) -> Changeid4?
  {
    let now = now()
    let (reported, directives) = withState {
      $0.prepareToReport(change, of: file, to: clientid, now: now)
    }
    if !directives.isEmpty { issue(directives) }
    return reported
  }

  /// Adds the attributes that come from the server rather than the file system.
  /// - Parameter object: the object that they describe, or its directory.
  func addServerAttributes(
    of object: FileSystem.Object, mask: Bitmap4, to attributes: inout FileAttributes,
    _ context: Context
  ) throws(Nfsstat4) {
    if mask.contains(bit: FATTR4.SUPPORTED_ATTRS) {
      attributes.supportedAttrs = try supportedAttributes(of: object, context)
    }
    if mask.contains(bit: FATTR4.SUPPATTR_EXCLCREAT) {
      attributes.suppattrExclcreat = try fileSystem.exclusiveCreateAttributes(of: object)
        .intersection(context.attributes)
    }
    if mask.contains(bit: FATTR4.OPEN_ARGUMENTS) {
      attributes.openArguments = ServerAttributes.openArguments
    }
    attributes.leaseTime =
      context.isRelayed ? min(policy.leaseSeconds, RELAY1args.leaseSeconds) : policy.leaseSeconds
    attributes.maxread = UInt64(policy.maxReadBytes)
    attributes.maxwrite = UInt64(policy.maxReadBytes)
    attributes.changeAttrType = attributes.changeAttrType ?? .NFS4_CHANGE_TYPE_IS_TIME_METADATA
    if attributes.rdattrError == nil { attributes.rdattrError = .NFS4_OK }
    if mask.contains(bit: FATTR4.MDSTHRESHOLD) {
      attributes.mdsthreshold = [
        .reading(below: policy.thresholds.minFileBytes, type: policy.layoutDriver.type)
      ]
    }
    // Offer only one layout type, because a stock client offered both prefers flexible files. The
    // attribute is listed as supported, so it is present even if layouts are disabled.
    guard mask.contains(bit: FATTR4.FS_LAYOUT_TYPES) else { return }
    attributes.fsLayoutTypes =
      policy.grantsLayouts && !context.isRelayed ? [policy.layoutDriver.type.rawValue] : []
  }

  /// Returns the attributes that GETATTR and SETATTR support for an object.
  func supportedAttributes(
    of object: FileSystem.Object, _ context: Context
  ) throws(Nfsstat4) -> Bitmap4 {
    var supported = try fileSystem.supportedAttributes(of: object).union(ServerAttributes.common)
    // Linux asks for it in every OPEN if it is supported, so a peer would have to relay them all.
    if policy.grantsLayouts, !context.isRelayed { supported.insert(bit: FATTR4.MDSTHRESHOLD) }
    return supported.intersection(context.attributes)
  }

  /// Decodes and validates the attributes that a client wants to set.
  /// - Throws: NFS4ERR_ATTRNOTSUPP for one that the object's file system does not support,
  ///   NFS4ERR_INVAL for one that cannot be set, NFS4ERR_BADXDR, or an error of `resolveOwners`.
  func decodeSettable(
    _ fattr: Fattr4, on object: FileSystem.Object, _ context: Context
  ) throws(Nfsstat4) -> FileAttributes {
    let mask = fattr.attrmask
    guard !mask.isEmpty else { return FileAttributes() }
    guard mask.isSubset(of: try supportedAttributes(of: object, context)) else {
      throw .NFS4ERR_ATTRNOTSUPP
    }
    guard mask.isSubset(of: FileAttributes.writable),
      mask.intersection(FileAttributes.delegatedTimes).isEmpty
    else { throw .NFS4ERR_INVAL }
    guard var attributes = try? FileAttributes(decoding: fattr) else { throw .NFS4ERR_BADXDR }
    try fileSystem.resolveOwners(in: &attributes, for: context.caller)
    return attributes
  }

  /// Returns `mdsthreshold` (RFC 8881 §5.12.6) for a file being opened. If the file is smaller than
  /// the threshold, the client reads it from the MDS without a layout until it closes it.
  /// - Parameter attributes: the attributes being returned to the client.
  func threshold(
    of object: FileSystem.Object, _ attributes: FileAttributes, _ context: inout Context
  ) -> ThresholdItem4 {
    var readBytes = policy.thresholds.minFileBytes
    if policy.grantsLayouts, !context.isRelayed,
      let size = attributes.size, size > 0, size >= readBytes,
      size <= policy.thresholds.firstReadBytes,
      let change = attributes.change, servePolicy.mayBeServedByPeers(object),
      firstReads.withLock({ $0.isLikelyOnly(object.handle, change: change) }),
      !cluster.isHeldByPeers(object.handle, change: change)
    {
      context.isReadHere = true
      readBytes = size + 1
    }
    return .reading(below: readBytes, type: policy.layoutDriver.type)
  }

  var tableSizes: [TableSize] { firstReads.withLock { $0.tableSizes } }
}

/// Attributes that the server provides on every file system.
enum ServerAttributes {
  /// The attributes that a write changes.
  static let writers = Bitmap4(attributes: [
    FATTR4.SIZE, FATTR4.CHANGE, FATTR4.TIME_MODIFY, FATTR4.TIME_METADATA,
  ])

  /// The attributes that name users and groups.
  static let owners = Bitmap4(attributes: [FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.ACL])

  /// What a client needs to maintain its cache and its lease, with whichever security flavor.
  static let anyFlavor = writers.union(
    Bitmap4(attributes: [FATTR4.SPACE_USED, FATTR4.TIME_ACCESS, FATTR4.LEASE_TIME]))

  /// Those that every client gets.
  static let common = Bitmap4(attributes: [
    FATTR4.SUPPORTED_ATTRS, FATTR4.LEASE_TIME, FATTR4.RDATTR_ERROR, FATTR4.MAXREAD,
    FATTR4.MAXWRITE, FATTR4.FS_LAYOUT_TYPES, FATTR4.SUPPATTR_EXCLCREAT,
    FATTR4.CHANGE_ATTR_TYPE, FATTR4.TIME_DELEG_ACCESS, FATTR4.TIME_DELEG_MODIFY,
    FATTR4.OPEN_ARGUMENTS,
  ])

  /// What OPEN supports (RFC 9754 §3): everything except offering a delegation later, claims from
  /// before a client's restart, and EXCLUSIVE4, which pNFS forbids.
  static let openArguments = OpenArguments4(
    shareAccess: 0b1110, shareDeny: 0b1111,
    shareAccessWant: 0b11_1000 | OPEN4.extendedShareAccessBits, openClaim: 0b11_0111,
    createMode: 0b1011)
}
