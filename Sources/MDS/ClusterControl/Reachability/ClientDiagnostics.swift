import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Settings
import Support
import Synchronization
import Telemetry
import VFS
import XDR

extension Problem.Kind {
  static let clientWithoutLayouts = Self(
    "client_without_layouts",
    summary: "a client never asks for pNFS layouts, so it reads everything from the MDS",
    remedy: "run 'modprobe nfs_layout_nfsv41_files' on the client and mount again")
  static let clientVersionRefused = Self(
    .clientMountOptions,
    summary: "a client has tried a version of NFS that the MDS does not serve")
  static let clientOutsideLocalities = Self(
    "client_outside_localities",
    summary: "no entry of 'localities' covers a client, so it reads from the MDS",
    remedy: "add its address to 'localities' if it can reach the peers, or run a peer on it")
  static let clientCannotReachPeer = Self(
    "client_cannot_reach_peer",
    summary: "a client did not reach its data server, so it is not sent to other hosts",
    remedy: "let the client reach the peers' TCP ports, or remove it from 'localities'")
  package static let kerberosFlavorRefused = Self(
    "kerberos_flavor_refused",
    summary: "a mount uses a security flavor that its export does not list, so its calls fail",
    remedy: "mount again on the client, or add the flavor to the export's 'sec'")
  static let kerberosPeerNotReached = Self(
    "kerberos_peer_not_reached",
    summary: "a user could not authenticate to a peer, and reads from the MDS for some minutes",
    remedy: "check that the client reaches the peer and the KDC: as that user, run 'kvno nfs/PEER'")
  static let mountNotReferred = Self(
    "mount_not_referred",
    summary: "a mount of an export with serve.metadata sends all lookups and opens to the MDS",
    remedy: "remove that cause and mount again, or mount below /.direct if this is intended")
  static let duplicateClientName = Self(
    "duplicate_client_name",
    summary: "two running clients use one name and cancel each other's opens and locks",
    remedy: "give each a unique host name or nfs.nfs4_unique_id, and mount again")
  static let clientFloods = Self(
    "client_floods",
    summary: "one host sends over 10,000 calls per second, more than all others together",
    remedy: "find the program there; 'p2pnfs top' shows what it calls")
}

/// Detects misconfigured clients and peers, and reports them as problems to the operator.
package final class ClientDiagnostics: Sendable {
  /// The rate of calls from one address above which it may delay other clients.
  private static let floodRate = 10_000.0
  /// The RPC program of the MOUNT protocol (RFC 1813 §5.1.2).
  private static let mountProgram: UInt32 = 100_005
  /// How long a replaced client may take to show that it is still running.
  private static let livenessTimeout = TimeAmount.seconds(5)

  /// When each recently replaced client was replaced. The oldest entries are evicted.
  private let replaced = Mutex(BoundedCache<ClientOwner4, Instant>(capacity: 4096))
  /// The number of calls from each address at the last check for a flood.
  private let calls = Mutex((at: Instant.zero, counts: [String: Int]()))
  private let sessions: SessionService
  private let problems: ProblemTracker
  private let clock: MonotonicClock

  package init(sessions: SessionService, problems: ProblemTracker, clock: MonotonicClock) {
    self.sessions = sessions
    self.problems = problems
    self.clock = clock
  }

  /// The number of replaced clients that are remembered.
  package var replacedCount: Int { replaced.withLock { $0.count } }

  /// An idle client notices its replacement only when it renews its lease.
  private var duplicateLifetime: Duration {
    .seconds(max(300, 2 * Int64(sessions.identity.leaseSeconds)))
  }

  package static func text(_ address: HostAddress) -> String {
    IPAddress(bytes: address).map { "\($0)" } ?? "?"
  }

  static func name(of record: ClientRecord) -> String {
    String(decoding: record.owner.ownerid, as: UTF8.self)
  }

  /// Forgets replaced clients that can no longer return, and looks for a flood. Call it about once
  /// a second.
  package func tick() {
    let horizon = clock.now - duplicateLifetime
    replaced.withLock { replaced in
      while let oldest = replaced.oldest, oldest.value < horizon { replaced.removeOldest() }
    }
    let now = clock.now
    let previous = calls.withLock { $0 }
    guard now - previous.at >= .seconds(4) else { return }
    let clients = sessions.traffic.document(describe: Self.text).clients
    let counts = Dictionary(clients.map { ($0.address, $0.usage.requests) }, uniquingKeysWith: +)
    calls.withLock { $0 = (now, counts) }
    let rates = counts.map {
      (address: $0, rate: Double($1 - (previous.counts[$0] ?? 0)) / (now - previous.at).inSeconds)
    }.filter { $0.rate > 0 }
    // A lone client delays nobody.
    guard rates.count > 1, let top = rates.max(by: { $0.rate < $1.rate }),
      top.rate > max(Self.floodRate, rates.map(\.rate).reduce(0, +) / 2)
    else { return }
    let problem = Problem(
      .clientFloods, subject: top.address, detail: "\(Int(top.rate)) per second")
    problems.report(problem, for: .seconds(6))
  }

  // MARK: Keys

  package func keyWasRefused(on connection: RPCConnection) {
    problems.report(
      Problem(.wrongClusterKey, subject: Self.text(connection.remoteHost)),
      for: Problem.recurrence)
  }

  package func peerRegistered(on connection: RPCConnection) {
    problems.resolve(.wrongClusterKey, subject: Self.text(connection.remoteHost))
  }

  // MARK: Layouts

  package func observed(_ event: LayoutUsageEvent, of clientid: Clientid4) {
    guard let record = sessions.withTable({ $0.client(clientid) }) else { return }
    let subject = Self.text(record.address)
    let name = Self.name(of: record)
    switch event {
    case .readsWithoutLayouts:
      // Other clients may not implement pNFS at all. `p2pnfs clients` still shows them.
      guard name.hasPrefix("Linux NFS") else { return }
      problems.report(Problem(.clientWithoutLayouts, subject: subject, detail: name))
    case .requestsLayouts:
      problems.resolve(.clientWithoutLayouts, subject: subject)
    case .outsideLocalities:
      problems.report(Problem(.clientOutsideLocalities, subject: subject, detail: name))
    case .missedDataServer(let address):
      let target = Endpoint(address)?.description ?? "?"
      problems.report(
        Problem(.clientCannotReachPeer, subject: subject, detail: "\(name) was sent to \(target)"))
    case .userMissedDataServer(let address, let principal, let backoff):
      let detail = "\(principal) was sent to \(Endpoint(address)?.description ?? "?")"
      problems.report(
        Problem(.kerberosPeerNotReached, subject: "client \(subject)", detail: detail), for: backoff
      )
    case .reachedDataServer:
      problems.resolve(.clientCannotReachPeer, subject: subject)
    }
  }

  /// Resolves the problems of the clients that reloaded `localities` cover.
  package func localitiesChanged(isOutside: (HostAddress) -> Bool) {
    for problem in problems.active where problem.kind == Problem.Kind.clientOutsideLocalities.name {
      guard let address = IPAddress(problem.subject), !isOutside(address.host) else { continue }
      problems.resolve(.clientOutsideLocalities, subject: problem.subject)
    }
  }

  // MARK: Mounts

  package func mounted(by address: HostAddress) {
    for kind in [
      Problem.Kind.unprivilegedPort, .transportRefused, .clientVersionRefused,
      .kerberosFlavorRefused,
    ] {
      problems.resolve(kind, subject: "client \(Self.text(address))")
    }
  }

  /// Reports a call of a version before NFSv4.1, and ignores any other call.
  /// - Parameter isAdmitted: whether an export admits the caller. A stranger causes no problem.
  package func checkVersion(of call: RPCCall, from address: HostAddress, isAdmitted: () -> Bool) {
    var decoder = XDRDecoder(call.arguments)
    let version: String
    switch (call.prog, call.vers) {
    case (Self.mountProgram, _): version = "the MOUNT protocol of NFSv3"
    case (NFS4.program, 2...3): version = "NFSv\(call.vers)"
    case (NFS4.program, NFS4.version)
    where (try? CompoundArguments(from: &decoder))?.minorversion == 0:
      version = "NFSv4.0"
    default: return
    }
    guard isAdmitted() else { return }
    problems.report(
      Problem(.clientVersionRefused, subject: "client \(Self.text(address))", detail: version))
  }

  package func began(_ mount: UnreferredMount) {
    let problem = Problem(
      .mountNotReferred, subject: Self.subject(mount), detail: mount.reason.rawValue)
    problems.report(problem, for: .seconds(Int32.max))
  }

  package func ended(_ mount: UnreferredMount) {
    problems.resolve(.mountNotReferred, subject: Self.subject(mount))
  }

  private static func subject(_ mount: UnreferredMount) -> String {
    "/\(mount.path.joined(separator: "/")) on \(text(mount.client))"
  }

  // MARK: Duplicate names

  /// Decides whether a dropped client was replaced by its own reboot or by a second client.
  ///
  /// Both look the same at first: the same owner with a new verifier, perhaps from a new address.
  /// Only a second client leaves the first one running, which shows in one of two ways. The old
  /// connection is still alive, or the old verifier returns later.
  package func dropped(_ record: ClientRecord, connection: (ConnectionID) -> RPCConnection?) {
    if record.replacement == nil, record.isConfirmed, record.member == nil {
      for kind in [
        Problem.Kind.clientWithoutLayouts, .clientOutsideLocalities, .clientCannotReachPeer,
      ] {
        problems.resolve(kind, subject: Self.text(record.address))
      }
      problems.resolve(.duplicateClientName, subject: Self.name(of: record))
    }
    // Linux purges its own state by presenting a verifier of all ones.
    guard let replacement = record.replacement,
      !replacement.previousConnections.contains(replacement.connection),
      record.owner.verifier != .max, replacement.verifier != .max
    else { return }
    let successor = ClientOwner4(verifier: replacement.verifier, ownerid: record.owner.ownerid)
    let now = clock.now
    let earlier = replaced.withLock { replaced in
      replaced[record.owner] = now
      return replaced.removeValue(forKey: successor)
    }
    guard earlier == nil else { return reportDuplicate(record, replacement) }
    guard let program = replacement.previousCallbackProgram,
      let previous = replacement.previousConnections.compactMap(connection).first
    else { return }
    previous.call(
      program: program, version: NFS4.cbVersion, procedure: NFS4.CB_NULL, arguments: ByteBuffer(),
      timeout: Self.livenessTimeout
    ).whenComplete { result in
      let isAlive =
        switch result {
        case .success, .failure(RPCCallError.refused): true
        // A TCP acknowledgement shows that the old host is up, unless both clients share an
        // address: then it may come from a proxy.
        case .failure(RPCCallError.timedOut):
          previous.unconfirmedBytes == 0 && record.address != replacement.address
        case .failure: false
        }
      if isAlive { self.reportDuplicate(record, replacement) }
    }
  }

  private func reportDuplicate(_ record: ClientRecord, _ replacement: ClientReplacement) {
    let addresses = Set([record.address, replacement.address].map(Self.text)).sorted()
    let detail = (addresses.count == 1 ? "both at " : "at ") + addresses.joined(separator: " and ")
    problems.report(
      Problem(.duplicateClientName, subject: Self.name(of: record), detail: detail),
      for: duplicateLifetime)
  }
}
