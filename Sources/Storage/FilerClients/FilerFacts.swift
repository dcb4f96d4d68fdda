import Exports
import NFSv4
import Telemetry

/// What a client has learned about a filer when it connected.
package struct FilerFacts: Sendable {
  package var version: FilerAddress.Version
  /// The filer's handle of the exported directory.
  package var root: NfsFh4
  /// Whether `FilerClient.acls` can return an ACL.
  package var hasACLs: Bool
  /// Whether a client that holds a write delegation can change a file and none of its attributes
  /// (RFC 9754 §5).
  package var delegatesTimestamps = false
  /// For how long the filer keeps the locks of a silent client; nil with NFSv3.
  package var leaseTime: Duration?
}

/// Why the MDS cannot take locks at a filer.
package struct LockObstacle: Sendable {
  /// It includes the remedy.
  package var reason: String
  /// Whether a service has not replied in time, so that a direct mount would wait for it.
  package var isSilence = false
}

extension Problem.Kind {
  static let filerMisbehaves = Problem.Kind(
    "filer_misbehaves", summary: "a filer has sent an invalid reply, so a call has failed",
    remedy: "set another 'filer_version' for the export, and report the detail to its vendor")
  package static let filerLockLost = Problem.Kind(
    "filer_lock_lost", summary: "a client has lost its lock at a filer, so its I/O fails",
    remedy: "restart the program that held the lock, and check the links of its node and the filer")
}
