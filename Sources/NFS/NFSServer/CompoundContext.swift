import ClusterWire
import NFSSessions
import NFSv4
import ONCRPC
import Support
import VFS

/// The state that passes from one operation of a COMPOUND to the next, mainly the current and saved
/// filehandles with their stateids (RFC 8881 §16.2.3.1).
struct CompoundContext<FileSystem: VirtualFileSystem>: Sendable {
  let clientid: Clientid4
  let caller: Caller
  let ticket: SlotTicket
  /// The attributes defined in the COMPOUND's minor version.
  let attributes: Bitmap4
  /// When the COMPOUND arrived.
  let began: Instant
  var current: FileSystem.Object?
  var saved: FileSystem.Object?
  var currentStateid: Stateid4?
  var savedStateid: Stateid4?
  /// Lets the running operation wait: `throw context.parking.park(until:)`.
  var parking = Parking()
  /// False on an event loop, where an operation throws `wouldBlock` instead of waiting for storage.
  var mayBlock = true
  /// Whether an event loop may run the next operation if it is a READ of more than 64 KiB.
  var allowsLargeRead = false
  /// Whether the export of the current filehandle no longer admits the caller.
  var isExcluded = false
  /// Whether that export would admit the caller with another flavor: see `mayIgnoreFlavor`.
  var hasWrongFlavor = false
  /// Whether SAVEFH has saved nothing because of `hasWrongFlavor`.
  var savedWrongFlavor = false
  /// Whether PUTROOTFH has set the current filehandle.
  var isAtRoot = false
  /// Whether this COMPOUND has just opened the current file read-only.
  var isOpenedToRead = false
  /// Whether `mdsthreshold` told the client to read the file from the MDS until it closes it. See
  /// `FirstReads`.
  var isReadHere = false
  /// See `Work.isDirect`.
  var isDirect = false
  /// The index of the running operation in the COMPOUND.
  var position = 0
  /// Whether the running operation may be suspended.
  var mayWait = false
  /// The data server that this COMPOUND has registered.
  var registeredServer: UInt64?
  /// Whether the running operation is PROXY_REOPEN.
  var isReopening = false
  /// The current file if a reclaim on it is being deferred, and whether the client had such
  /// reclaims on it already. See `DeferredReclaims`.
  var waiting: (file: NfsFh4, export: UInt32, isFurther: Bool)?
  /// Set while a deferred reclaim is carried out: the stateid that its client already has.
  var promised: StateidOther?
  /// Set when a relayed client has been granted a lock.
  var lockPoint: RelayStatement1.LockPoint?
  /// Set while the current filehandle is the root of an export with `serve.metadata` that LOOKUP
  /// has found.
  var referral: Referral?
  /// The bytes of file data that the COMPOUND has returned.
  var readBytes = 0
  /// The bytes of file data that the COMPOUND has stored.
  var writtenBytes = 0
  /// Whether a WRITE has just left data of the current file uncommitted.
  var hasUncommittedWrite = false
  /// Whether the COMPOUND has tried to change something.
  var isChange = false
  /// The COMPOUND's last operation on an open, a delegation or a lock.
  var stateOperation: NfsOpnum4?
  /// Whether the COMPOUND has an operation on a layout or a device.
  var hasLayoutOperation = false

  /// Whether the current filehandle is in a file system that the client must use at a peer.
  var isAbsent: Bool { referral?.peers.isEmpty == false }

  /// Whether the client has mounted its peer, which relays this COMPOUND.
  var isRelayed: Bool { caller.relay != nil }

  /// - Throws: NFS4ERR_NOFILEHANDLE.
  func object() throws(Nfsstat4) -> FileSystem.Object {
    guard let current else { throw .NFS4ERR_NOFILEHANDLE }
    return current
  }

  /// The bits of `share_access` that are valid in the COMPOUND's minor version.
  var shareAccessBits: UInt32 {
    attributes.contains(bit: FATTR4.OPEN_ARGUMENTS)
      ? OPEN4.shareAccessBits | OPEN4.extendedShareAccessBits : OPEN4.shareAccessBits
  }

  /// Returns the context in which a peer's request acts for a user of a client that it relays; nil
  /// if the credential is invalid.
  func acting(for client: ClientRecord, as credential: OpaqueAuth) -> Self? {
    guard let principal = try? RPCPrincipal(credential) else { return nil }
    var caller = Caller(
      principal: principal, address: client.address, isPrivileged: client.isPrivileged,
      transport: client.transport)
    caller.relay = client.relay
    return Self(
      clientid: client.clientid, caller: caller, ticket: ticket, attributes: attributes,
      began: began)
  }

  /// Sets the current filehandle and clears the current stateid.
  mutating func set(_ object: FileSystem.Object) {
    current = object
    currentStateid = nil
    referral = nil
    isExcluded = false
    hasWrongFlavor = false
    isAtRoot = false
    isOpenedToRead = false
    isReadHere = false
    isDirect = false
    hasUncommittedWrite = false
  }

  /// Replaces the special "current stateid" with the actual one.
  func resolve(_ stateid: Stateid4) throws(Nfsstat4) -> Stateid4 {
    guard stateid == .current else { return stateid }
    guard let currentStateid else { throw .NFS4ERR_BAD_STATEID }
    return currentStateid
  }
}

extension Nfsstat4 {
  /// Thrown by an operation that runs on an event loop and cannot finish without blocking.
  ///
  /// No client sees it: `advanceInline` discards the result and the operation runs again on a
  /// worker thread. It shares the code of NFS4ERR_DELAY because an operation that waits for a
  /// recall must move to a worker thread in the same way.
  static var wouldBlock: Nfsstat4 { .NFS4ERR_DELAY }
}
