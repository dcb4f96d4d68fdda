import NFSv4
import Placement
import Support

/// The part of a file's record that `LayoutTable` maintains.
struct FileLayouts: Sendable {
  fileprivate(set) var ids: Set<StateidOther> = []
}

/// The part of a client's record that `LayoutTable` maintains.
struct ClientLayouts: Sendable {
  fileprivate(set) var ids: Set<StateidOther> = []
  /// Layouts that this client recently dropped without returning them. See `recordForgotten`.
  fileprivate(set) var forgotten: [NfsFh4: ForgottenLayout] = [:]
}

/// A data server that a client could not read a file from.
struct ForgottenLayout: Sendable {
  var dataServer: UInt64
  /// The seqid of the layout that was dropped last.
  var seqid: UInt32
  var count: Int
  var last: Instant
}

/// The layouts of all clients (RFC 8881 §12.5).
public struct LayoutTable<OpenFile: Sendable>: Sendable {
  /// How many times a client may drop a file's layout without returning it before it is temporarily
  /// refused layouts for that file.
  private static var forgottenLimit: Int { 3 }
  /// How long a data server is skipped for a client and file after it failed to serve them.
  private static var forgottenMemory: Duration { .seconds(30) }

  private var layouts: [StateidOther: LayoutState] = [:]
  private var layoutByKey: [ClientFile: StateidOther] = [:]
  private var recalledLayouts: Set<StateidOther> = []
  /// The number of layouts granted since the start.
  public private(set) var totalGranted = 0
  /// The number of layouts recalled since the start.
  public private(set) var totalRecalled = 0

  /// The number of layouts.
  public var count: Int { layouts.count }
  var recalledCount: Int { recalledLayouts.count }

  /// The number of layouts that name each data server. It scans all layouts, so use it for status
  /// reports and not on the request path.
  public var countsByDataServer: [UInt64: Int] {
    layouts.values.reduce(into: [:]) { $0[$1.dataServer, default: 0] += 1 }
  }

  subscript(other: StateidOther) -> LayoutState? { layouts[other] }

  // MARK: Lookups

  /// A client's layout of a file, whether or not it has been recalled.
  public func layout(of file: NfsFh4, heldBy clientid: Clientid4) -> LayoutState? {
    layoutByKey[ClientFile(clientid: clientid, file: file)].flatMap { layouts[$0] }
  }

  /// Whether the client holds a layout for the file, so that data servers may serve it.
  func holdsLayout(_ file: NfsFh4, clientid: Clientid4) -> Bool {
    guard let other = layoutByKey[ClientFile(clientid: clientid, file: file)] else { return false }
    return layouts[other].map { $0.recalled == nil } ?? false
  }

  /// Returns the ID of the data server that a client's layout for a file names.
  public func dataServer(of file: NfsFh4, for clientid: Clientid4) -> UInt64? {
    layoutByKey[ClientFile(clientid: clientid, file: file)].flatMap { layouts[$0]?.dataServer }
  }

  /// Checks that a stateid is the current or an earlier stateid of the client's layout for the
  /// file.
  /// - Throws: NFS4ERR_BAD_STATEID.
  public func check(
    _ stateid: Stateid4, file: NfsFh4, clientid: Clientid4
  ) throws(Nfsstat4) {
    guard let layout = layouts[stateid.other], layout.clientid == clientid, layout.file == file,
      stateid.seqid <= layout.stateid.seqid
    else { throw .NFS4ERR_BAD_STATEID }
  }

  /// The layouts that were recalled more than a lease ago.
  func overdue(now: Instant, lease: Duration) -> [LayoutState] {
    recalledLayouts.compactMap { other in
      guard let layout = layouts[other], let recalled = layout.recalled, now - recalled > lease
      else { return nil }
      return layout
    }
  }

  // MARK: Granting

  /// Grants a layout that names the best usable data server, or renews the client's layout.
  /// - Parameter held: the layout that the client already has for the file.
  /// - Throws: NFS4ERR_BADLAYOUT if no data server qualifies or a limit is reached.
  mutating func grant(
    _ file: NfsFh4, to clientid: Clientid4, renewing held: LayoutState?,
    ranked: [RankedCandidate], now: Instant, in index: inout StateIndex<OpenFile>
  ) throws(Nfsstat4) -> LayoutState {
    let key = ClientFile(clientid: clientid, file: file)
    guard let choice = chooseDataServer(ranked, for: key, now: now, in: &index) else {
      throw .NFS4ERR_BADLAYOUT
    }
    let distance = ranked.first { $0.id == choice }?.distance ?? .elsewhere
    if var held {
      held.stateid.seqid = nextSeqid(held.stateid.seqid)
      if held.dataServer != choice { held.wasUsed = false }
      held.isSigned = false
      held.dataServer = choice
      held.distance = distance
      held.recalled = nil
      held.returned = []
      recalledLayouts.remove(held.stateid.other)
      layouts[held.stateid.other] = held
      recordRetirement(of: held, in: &index)
      totalGranted += 1
      return held
    }
    guard admitsLayout(to: clientid, in: &index) else { throw .NFS4ERR_BADLAYOUT }
    let layout = LayoutState(
      stateid: index.newStateid(.layout), clientid: clientid, file: file, dataServer: choice,
      distance: distance)
    layouts[layout.stateid.other] = layout
    layoutByKey[key] = layout.stateid.other
    index.files.update(file) { $0.layouts.ids.insert(layout.stateid.other) }
    index.clients.update(clientid) { $0.layouts.ids.insert(layout.stateid.other) }
    index.clients.chargeRecallable(1, to: clientid)
    totalGranted += 1
    return layout
  }

  private func chooseDataServer(
    _ ranked: [RankedCandidate], for key: ClientFile, now: Instant,
    in index: inout StateIndex<OpenFile>
  ) -> UInt64? {
    guard let failed = index.clients.change(key.clientid, { $0.layouts.forgotten[key.file] }) ?? nil
    else { return ranked.first?.id }
    guard now - failed.last <= Self.forgottenMemory else {
      index.clients[key.clientid]?.layouts.forgotten[key.file] = nil
      return ranked.first?.id
    }
    // A single drop may be due to a recall that crossed the client's request, so keep the choice.
    if failed.count < 2 { return ranked.first?.id }
    if failed.count > Self.forgottenLimit { return nil }
    return ranked.first { $0.id != failed.dataServer }?.id
  }

  /// Records that a client dropped its layout without returning it, which shows when it sends
  /// LAYOUTGET with an open stateid while it holds one. The data server refused the client or was
  /// unreachable, so another one is tried next. After repeated failures, no layout is granted for a
  /// while.
  func recordForgotten(_ layout: LayoutState, now: Instant, in index: inout StateIndex<OpenFile>) {
    var client = index.clients[layout.clientid] ?? ClientState()
    var entry =
      client.layouts.forgotten[layout.file]
      ?? ForgottenLayout(dataServer: layout.dataServer, seqid: 0, count: 0, last: now)
    // No layout was granted since the last failure, so repeated requests must not extend the
    // backoff.
    guard entry.seqid != layout.stateid.seqid else { return }
    if now - entry.last > Self.forgottenMemory { entry.count = 0 }
    entry.dataServer = layout.dataServer
    entry.seqid = layout.stateid.seqid
    entry.count += 1
    entry.last = now
    if client.layouts.forgotten.count >= 1024 {
      client.layouts.forgotten = client.layouts.forgotten.filter {
        now - $0.value.last <= Self.forgottenMemory
      }
    }
    if client.layouts.forgotten.count < 1024 { client.layouts.forgotten[layout.file] = entry }
    index.clients[layout.clientid] = client
  }

  /// Whether a client may have one more layout.
  private func admitsLayout(to clientid: Clientid4, in index: inout StateIndex<OpenFile>) -> Bool {
    let count = index.clients.change(clientid) { $0.layouts.ids.count } ?? 0
    // Memory pressure starts the recall of delegations, which also ends their layouts.
    _ = index.clients.checkMemoryPressure(clientid)
    return index.clients.admitsPeerRead(
      by: clientid, isBelowLimit: count < index.limits.layoutsPerClient)
  }

  /// Records that a data server has received a READ of the file from the client.
  /// - Returns: the client's layout of the file, if it has one.
  public mutating func markUsed(_ file: NfsFh4, by clientid: Clientid4) -> LayoutState? {
    guard let other = layoutByKey[ClientFile(clientid: clientid, file: file)] else { return nil }
    return layouts.change(other) { layout in
      layout.wasUsed = true
      return layout
    }
  }

  /// Records that a layout carries a `SignedGrant`.
  public mutating func markSigned(_ other: StateidOther) { layouts[other]?.isSigned = true }

  // MARK: Recalls

  /// Recalls layouts. Data servers get no new grants under a recalled layout.
  mutating func recall(
    _ others: some Sequence<StateidOther>, now: Instant
  ) -> [MetadataDirective] {
    var recalls: [MetadataDirective] = []
    for other in others {
      guard var layout = layouts[other], layout.recalled == nil else { continue }
      layout.recalled = now
      recalledLayouts.insert(other)
      // The recall counts as a change of the layout stateid (RFC 8881 §12.5.3).
      layout.stateid.seqid = nextSeqid(layout.stateid.seqid)
      layouts[other] = layout
      totalRecalled += 1
      recalls.append(.recallLayout(layout))
    }
    return recalls
  }

  /// Recalls the layouts that name a data server.
  mutating func recall(naming id: UInt64, now: Instant) -> [MetadataDirective] {
    recall(layouts.values.filter { $0.dataServer == id }.map(\.stateid.other), now: now)
  }

  /// Recalls the layouts of clients to which a new data server is nearer than their current one, so
  /// that they request new layouts.
  public mutating func recallForNearer(
    _ id: UInt64, now: Instant, devices: DeviceRegistry, location: (Clientid4) -> ClientLocation?
  ) -> [MetadataDirective] {
    guard let server = devices.servers[id], server.isSelectable else { return [] }
    let candidate = server.candidate
    var locations: [Clientid4: (ClientLocation, Distance?)] = [:]
    var moved: [StateidOther] = []
    for layout in layouts.values where layout.dataServer != id {
      if locations[layout.clientid] == nil, let client = location(layout.clientid) {
        locations[layout.clientid] = (client, Ranking.allowedDistance(from: client, to: candidate))
      }
      guard let (client, reach) = locations[layout.clientid], let distance = reach,
        let current = devices.servers[layout.dataServer]?.candidate
      else { continue }
      if let previous = Ranking.distance(from: client, to: current), distance < previous {
        moved.append(layout.stateid.other)
      }
    }
    return recall(moved, now: now)
  }

  /// Recalls the layouts whose data server is too far from the client, or is not among its nearest.
  /// - Parameter locations: each client's locality, and the distance to its nearest data server.
  public mutating func recallMisplaced(
    _ locations: [Clientid4: (location: ClientLocation, nearest: Distance?)], now: Instant,
    devices: DeviceRegistry
  ) -> [MetadataDirective] {
    let candidates = devices.servers.mapValues(\.candidate)
    let misplaced = layouts.values.filter { layout in
      guard let client = locations[layout.clientid], let candidate = candidates[layout.dataServer]
      else { return false }
      let distance = Ranking.allowedDistance(from: client.location, to: candidate)
      return distance == nil || distance != client.nearest
    }
    return recall(misplaced.map(\.stateid.other), now: now)
  }

  /// Recalls the layouts that send remote clients to an overloaded data server, provided that its
  /// rack has another one that can take them.
  mutating func relieve(
    _ server: RegisteredDataServer, now: Instant, devices: DeviceRegistry
  ) -> [MetadataDirective] {
    let id = server.id
    let hasEqual = devices.servers.values.contains { other in
      other.id != id && other.isSelectable && !other.isOverloaded
        // Data servers without a configured locality also count as equally near.
        && (other.locality.zone, other.locality.rack)
          == (server.locality.zone, server.locality.rack)
    }
    guard hasEqual else { return [] }
    // A client keeps the data server on its own node, however busy it is.
    let moved = layouts.values.filter { $0.dataServer == id && $0.distance > .sameNode }
    return recall(moved.map(\.stateid.other), now: now)
  }

  /// Whether a client has a file open, or could have it open under a delegation.
  func isInUse(
    _ file: NfsFh4, by clientid: Clientid4, delegations: DelegationTable<OpenFile>,
    in index: StateIndex<OpenFile>
  ) -> Bool {
    if delegations.hasDelegation(file, clientid: clientid) { return true }
    guard let ofFile = index.files[file]?.opens.ids,
      let ofClient = index.clients[clientid]?.opens.ids
    else { return false }
    return ofFile.count < ofClient.count
      ? ofFile.contains(where: ofClient.contains) : ofClient.contains(where: ofFile.contains)
  }

  // MARK: Removal

  /// Records the return of a byte range of a layout.
  /// - Returns: the new stateid, or nil if nothing is left and the caller must remove the layout.
  /// - Throws: NFS4ERR_BAD_STATEID.
  mutating func returnRange(
    _ stateid: Stateid4, _ span: FileLocks.Span, file: NfsFh4, clientid: Clientid4,
    iomode: Layoutiomode4
  ) throws(Nfsstat4) -> Stateid4? {
    guard var layout = layouts[stateid.other], layout.clientid == clientid, layout.file == file
    else { throw .NFS4ERR_BAD_STATEID }
    guard stateid.seqid <= layout.stateid.seqid else { throw .NFS4ERR_BAD_STATEID }
    // Only read layouts are granted, so returning read-write layouts has no effect.
    guard iomode != .LAYOUTIOMODE4_RW, layout.recordReturn(span) else {
      layout.stateid.seqid = nextSeqid(layout.stateid.seqid)
      layouts[stateid.other] = layout
      return layout.stateid
    }
    return nil
  }

  /// Removes a layout. The caller ends the grants that depend on it.
  mutating func remove(_ other: StateidOther, in index: inout StateIndex<OpenFile>) {
    guard let layout = layouts.removeValue(forKey: other) else { return }
    recalledLayouts.remove(other)
    layoutByKey[ClientFile(clientid: layout.clientid, file: layout.file)] = nil
    index.files.update(layout.file) { $0.layouts.ids.remove(other) }
    index.clients.change(layout.clientid) { $0.layouts.ids.remove(other) }
    recordRetirement(of: layout, in: &index)
    index.clients.chargeRecallable(-1, to: layout.clientid)
  }

  /// Records that a layout was removed or now names another device.
  private func recordRetirement(of layout: LayoutState, in index: inout StateIndex<OpenFile>) {
    let retired = index.clients[layout.clientid]?.devices.release(layout)
    if let retired, !retired.isEmpty { index.events.forgotten += retired }
  }
}
