import NFSClient
import NFSSessions
import NFSv4
import NIOCore
import RPC
import Settings
import Support
import Synchronization
import Telemetry
import VFS
import XDR

extension Problem.Kind {
  static let migrationBlocked = Problem.Kind(
    "migration_blocked", summary: "the peer is draining but cannot move a mount to the MDS",
    remedy: "do not stop the peer for good; run p2pnfs drain on its node to see the reason")
}

/// Moves the mounts of a draining peer to the MDS (RFC 8881 §11.11).
///
///     SEQ4_STATUS_LEASE_MOVED ─▶ the client probes each mount with PUTFH, GETFH ─▶ NFS4ERR_MOVED
///                             ─▶ it asks for fs_locations ─▶ it continues at the MDS
///
/// All other calls are served until the client has left. Linux reacts to a late NFS4ERR_MOVED by
/// migrating again, from the MDS, and fails calls with EIO once a migration has failed.
final class MountMigration: Sendable {
  enum Mode: Sendable {
    case off
    /// Mounts migrate only while no locks are held, because migration loses locks.
    case unlessLocked
    case forced
  }

  /// What to do with a COMPOUND.
  enum Treatment: Sendable {
    case serve
    /// The peer serves the COMPOUND and sets SEQ4_STATUS_LEASE_MOVED.
    case announce
    /// The client is checking whether the file system with this root has moved.
    case probe(NfsFh4)
    /// The client requests fs_locations. Linux fails the migration if this reply has LEASE_MOVED.
    case locate(at: HostAddress)
  }

  private struct State: Sendable {
    var mode = Mode.off
    /// The address of the MDS, once a mount has been told to leave.
    var target: HostAddress?
    var announcedAt = Instant.zero
    /// The peer does not set LEASE_MOVED before this time, because a mount may be in progress.
    /// Linux reacts to the flag by dereferencing the superblock of every mount, even an incomplete
    /// one.
    var quietUntil = Instant.zero
    var obstacle: (reason: String, until: Instant)?
  }

  /// The obstacles that waiting does not remove.
  static let permanentObstacles = [exportObstacle, tlsObstacle, addressObstacle]
  /// A mount of the current leader's own address would hang after the next failover.
  private static let addressObstacle =
    "the service address is unknown; set 'advertise' on the metadata servers"
  /// Linux does not pass a mount's TLS settings on to the new connection (`nfs4_update_server`).
  private static let tlsObstacle =
    "Linux cannot migrate a mount that uses TLS; unmount and mount again instead"
  private static let exportObstacle =
    "the export no longer has 'serve.metadata'; unmount and mount again instead"

  private static let locations = Bitmap4(attributes: [FATTR4.FS_LOCATIONS])
  private static let obstacleLifetime = Duration.seconds(10)

  private let state = TableLock(State())
  private let forwarder: CallForwarder
  private let problems: ProblemTracker

  init(forwarder: CallForwarder, problems: ProblemTracker) {
    (self.forwarder, self.problems) = (forwarder, problems)
  }

  var mode: Mode { state.withLock { $0.mode } }

  func setMode(_ mode: Mode) { state.withLock { ($0.mode, $0.obstacle) = (mode, nil) } }

  /// The reason why a mount recently could not migrate, if any.
  var obstacle: String? {
    state.withLock { $0.obstacle }.flatMap { MonotonicClock.now() < $0.until ? $0.reason : nil }
  }

  /// Classifies a COMPOUND whose SEQUENCE has run.
  func treatment(of run: CompoundRun) -> Treatment {
    let (mode, target) = state.withLock { ($0.mode, $0.target) }
    guard mode != .off || target != nil else { return .serve }
    var decoder = run.decoder
    let first = (try? decoder.uint32()).flatMap(NfsOpnum4.init(rawValue:))
    if run.remainingOperations == 2, first == .OP_PUTFH, let handle = try? NfsFh4(from: &decoder) {
      switch (try? decoder.uint32()).flatMap(NfsOpnum4.init(rawValue:)) {
      case .OP_GETFH where mode != .off: return .probe(handle)
      case .OP_GETATTR
      where (try? Bitmap4(from: &decoder))?.contains(bit: FATTR4.FS_LOCATIONS) == true:
        return target.map { .locate(at: $0) } ?? .serve
      default: break
      }
    }
    let (now, isIdle) = (MonotonicClock.now(), run.remainingOperations == 0)
    return state.withLock { state in
      if first == .OP_PUTROOTFH { state.quietUntil = now + .seconds(2) }
      // Rate-limit LEASE_MOVED, since it causes a probe. Idle clients call rarely and are exempt.
      guard mode != .off, now >= state.quietUntil,
        isIdle || now - state.announcedAt >= .milliseconds(250)
      else { return .serve }
      state.announcedAt = now
      return .announce
    }
  }

  /// Decides whether a mount moves now, and reports the reason if it does not. It blocks.
  /// - Parameter needsReservedPort: whether the MDS would refuse the port above 1023 from which
  ///   Linux connects a migrated mount. See `Caller.isMigrated`.
  func mayMove(_ root: NfsFh4, of caller: Caller, holdsLocks: Bool, needsReservedPort: Bool) -> Bool
  {
    let reason =
      needsReservedPort ? Self.exportObstacle : prepare(root, of: caller, holdsLocks: holdsLocks)
    guard let reason else { return true }
    let until = MonotonicClock.now() + Self.obstacleLifetime
    state.withLock { $0.obstacle = (reason, until) }
    problems.report(
      Problem(.migrationBlocked, subject: "mounts", detail: reason), for: Self.obstacleLifetime)
    return false
  }

  /// Checks that the MDS would serve the client, then sets it as the migration target. A client
  /// cannot move back to this peer if the migration fails.
  /// - Returns: the reason if the mount must stay.
  private func prepare(_ root: NfsFh4, of caller: Caller, holdsLocks: Bool) -> String? {
    guard caller.transport ?? .plain == .plain else { return Self.tlsObstacle }
    guard !holdsLocks || mode == .forced else { return "locks are held" }
    guard forwarder.isConnected else { return "the MDS is unreachable" }
    guard let server = forwarder.serviceAddress, let host = server.hostAddress else {
      return Self.addressObstacle
    }
    guard server.port == MountPort.number else {
      return "the MDS is not on port 2049, the only port to which Linux migrates"
    }
    guard host.isMeaningful(to: caller.address) || forwarder.isLocal(caller.address) else {
      return "the client cannot use the address at which this peer reaches the MDS"
    }
    do throws(Nfsstat4) {
      _ = try forwarder.call(ACCESS.self, ACCESS4args(access: .READ), on: root, for: caller)
    } catch {
      return error == .NFS4ERR_DELAY
        ? "the MDS does not reply" : "the MDS would refuse the client (\(error))"
    }
    state.withLock { ($0.target, $0.obstacle) = (host, nil) }
    return nil
  }

  /// Runs the rest of a `probe` or `locate` COMPOUND.
  /// - Parameter target: the address to return in fs_locations; nil for a `probe`.
  static func run(_ run: inout CompoundRun, hasMoved: Bool, to target: HostAddress?) {
    var root: NfsFh4?
    while run.remainingOperations > 0 {
      run.step { opnum, run, encoder throws(OperationFailure) in
        switch opnum {
        case .OP_PUTFH:
          try run.run(PUTFH.self, &encoder) { arguments throws(Nfsstat4) in
            root = arguments.object
            return Void4()
          }
        case .OP_GETFH:
          try run.run(GETFH.self, &encoder) { _ throws(Nfsstat4) in
            guard let root, !hasMoved else { throw .NFS4ERR_MOVED }
            return GETFH4resok(object: root)
          }
        default:
          try run.runEncoding(GETATTR.self, &encoder) { _, encoder throws(Nfsstat4) in
            // The client keeps its filehandles, so it needs no path.
            let servers = target.flatMap { IPAddress(bytes: $0.bytes) }.map { ["\($0)"] } ?? []
            let location = FsLocations4.Location(servers: servers, rootpath: [])
            var attributes = FileAttributes()
            attributes.fsLocations = FsLocations4(fsRoot: [], locations: [location])
            attributes.encode(mask: locations, to: &encoder)
          }
        }
      }
    }
  }
}
