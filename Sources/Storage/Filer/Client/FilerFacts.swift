import Exports
import Logging
import NFSv4
import NIOCore
import RPC
import Support
import Synchronization
import Telemetry

/// What a client has learned about a filer when it connected.
struct FilerFacts: Sendable {
  var version: FilerAddress.Version
  /// The filer's handle of the exported directory.
  var root: NfsFh4
  /// Whether `FilerClient.acls` can return an ACL.
  var hasACLs: Bool
  /// Why the MDS cannot take locks there, with the remedy; nil if it can.
  var obstacleToLocks: String?
  /// Whether a client that holds a write delegation can change a file and none of its attributes
  /// (RFC 9754 §5).
  var delegatesTimestamps = false

  var hasLocks: Bool { obstacleToLocks == nil }
}

/// What a ``FilerClient`` needs from the MDS.
struct FilerOptions: Sendable {
  var address: FilerAddress
  /// Names this export of this MDS to the filer. It is the same after a restart or a failover.
  var clientName: String
  /// Holds what is needed to resume locks, in documents whose names contain `documentSuffix`. It is
  /// nil for a client that takes no locks.
  var store: (any StateStore)?
  var documentSuffix = ""
  /// Runs the connections. No thread of it may call the client.
  var group: any EventLoopGroup
  /// Nil for plain TCP.
  var security: (any ConnectionSecurity)?
  /// For how long a call that changes nothing is repeated.
  var readTimeout = Duration.seconds(20)
  var problems: ProblemTracker
  var counters = FilerCounters()

  var logger: Logger { problems.logger }
}

/// The traffic to one filer.
public final class FilerCounters: Sendable {
  /// The RPCs that were sent, including repeated ones.
  public let requests = Atomic<Int>(0)
  /// The file data in replies to READ.
  public let readBytes = Atomic<Int>(0)
  /// The file data in WRITEs.
  public let writtenBytes = Atomic<Int>(0)
  /// Whether a call has waited for over two seconds, and no reply has arrived since.
  public let isStalled = Atomic<Bool>(false)
}

extension Problem.Kind {
  static let filerMisbehaves = Problem.Kind(
    "filer_misbehaves", summary: "a filer has sent an invalid reply, so a call has failed",
    remedy: "set another 'filer_version' for the export, and report the detail to its vendor")
  static let filerLockLost = Problem.Kind(
    "filer_lock_lost", summary: "a filer has dropped a client's lock, so its I/O fails",
    remedy: "restart the program that held the lock, and check the link to the filer")
}
