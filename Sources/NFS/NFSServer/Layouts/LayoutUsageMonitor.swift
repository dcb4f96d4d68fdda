import NFSSessions
import NFSState
import NFSv4
import Placement
import Support
import VFS

/// Observes whether clients ask for layouts and reach the data servers that these name.
final class LayoutUsageMonitor<FileSystem: VirtualFileSystem>: StateAccess {
  let serverState: ServerState<FileSystem>
  private let policy: MetadataPolicy
  private let selector: DataServerSelector<FileSystem>
  private let counters: MetadataCounters
  private let kerberosReaders: KerberosReaders

  init(
    serverState: ServerState<FileSystem>, policy: MetadataPolicy,
    selector: DataServerSelector<FileSystem>, counters: MetadataCounters,
    kerberosReaders: KerberosReaders
  ) {
    self.serverState = serverState
    self.policy = policy
    self.selector = selector
    self.counters = counters
    self.kerberosReaders = kerberosReaders
  }

  private func report(_ event: LayoutUsageEvent?, of clientid: Clientid4) {
    if let event { serverState.events?.layoutUsageChanged(event, of: clientid) }
  }

  /// Starts to observe a client at its first OPEN. Reclaims do not count: after a restart, Linux
  /// may go on reading an open file at the MDS without asking for a layout again.
  func recordOpen(_ claim: OpenClaim4, by clientid: Clientid4) {
    guard policy.grantsLayouts else { return }
    if case .previous = claim { return }
    withState { if $0.layoutUsage[clientid] == nil { $0.layoutUsage[clientid] = LayoutUsage() } }
  }

  func recordLayoutRequest(by clientid: Clientid4) {
    let event = withState { $0.layoutUsage[clientid, default: LayoutUsage()].requestedLayout() }
    report(event, of: clientid)
  }

  /// Reports why no data server qualifies for a client, if an operator should act on the reason.
  func recordNoDataServer(_ context: Context) {
    let clientid = context.clientid
    let now = now()
    let isOutside = selector.isOutsideLocalities(context.caller.address)
    let event = withState { state -> LayoutUsageEvent? in
      let restriction = state.layoutUsage[clientid]?.restriction
      guard restriction != nil || isOutside && !state.devices.servers.isEmpty,
        state.layoutUsage[clientid]?.takeReport(now: now) == true
      else { return nil }
      return restriction.map { .missedDataServer($0.address) } ?? .outsideLocalities
    }
    report(event, of: clientid)
  }

  /// Accounts for a READ or READ_PLUS that the MDS has served.
  func recordRead(_ byteCount: UInt64, of file: NfsFh4, size: UInt64, _ context: Context) {
    counters.read(byteCount, of: file)
    guard policy.grantsLayouts, size >= policy.thresholds.minFileBytes else { return }
    if context.caller.usesKerberos { checkForStall(file, context) }
    let isSmall = size <= policy.thresholds.firstReadBytes
    let clientid = context.clientid
    let now = now
    let event = withState { state -> LayoutUsageEvent? in
      guard let hasRequested = state.layoutUsage[clientid]?.hasRequestedLayout else { return nil }
      guard hasRequested else {
        return state.layoutUsage[clientid]?.readWithoutLayout(isSmall: isSmall, now: now())
      }
      if !isSmall, let layout = state.layouts.layout(of: file, heldBy: clientid),
        !layout.wasUsed, layout.recalled == nil,
        layout.distance > .sameNode
      {
        if layout.isSigned {
          state.layoutUsage[clientid]?.doubt(layout.dataServer)
        } else {
          state.layoutUsage[clientid]?.fellBack(from: layout.dataServer, now: now())
        }
      }
      return nil
    }
    report(event, of: clientid)
  }

  /// Recalls the layout and withholds new ones if a Kerberos user's first READ arrives late at the
  /// MDS instead of at a healthy peer. That suggests that the user has no ticket for the peer.
  private func checkForStall(_ file: NfsFh4, _ context: Context) {
    let clientid = context.clientid
    let now = now()
    guard let start = kerberosReaders.stallStart(context, now: now),
      let (address, recalls) = withState({
        $0.recallBypassedLayout(of: file, heldBy: clientid, since: start, now: now)
      })
    else { return }
    issue(recalls)
    guard let backoff = kerberosReaders.backOff(context, now: now),
      let user = context.caller.principal.kerberos
    else { return }
    report(.userMissedDataServer(address, principal: "\(user)", backoff: backoff), of: clientid)
  }

  /// Records that a client has sent a READ to a data server, whether or not it will be served.
  func recordArrival(of reader: Clientid4, at server: Clientid4, for file: NfsFh4?) {
    let event = withState { state -> LayoutUsageEvent? in
      guard let id = state.index.clients.dataServerID(of: server) else { return nil }
      let layout = file.flatMap { state.layouts.markUsed($0, by: reader) }
      let isRemote = layout.map { $0.dataServer == id && $0.distance > .sameNode } ?? false
      return state.layoutUsage[reader]?.arrived(at: id, isRemote: isRemote)
    }
    report(event, of: reader)
  }

  /// Restricts the clients that have not reached their data servers in time, and recalls their
  /// layouts for other hosts. Call it about once a second.
  func checkArrivals() {
    let now = now()
    let (restricted, directives) = withState { $0.checkArrivals(now: now) }
    issue(directives)
    for (clientid, address) in restricted { report(.missedDataServer(address), of: clientid) }
  }
}
