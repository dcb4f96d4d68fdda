import ClusterRPC
import Glibc
import NIOPosix
import NodeIdentity
import Settings

/// The mount that `join --mount` makes.
///
/// A line that the site has written in /etc/fstab is used as it is. Only the lines that `join` has
/// added are ever replaced or removed.
struct NodeMount {
  /// The entry to mount.
  private(set) var entry: MountEntry
  /// What /etc/fstab has for the mount point.
  private let listed: MountEntry?
  /// The number of connections that the mount should have.
  private let connections: Int

  /// - Parameters:
  ///   - connections: the value of `nconnect`; nil for the listed one, or else that of `size`.
  ///   - isFar: whether the connections would cross a far link. The default is then one, because
  ///     each of several would idle between its turns and start slowly again.
  ///   - isCluster: whether an address belongs to the server that is being joined.
  /// - Throws: if the site's line for the mount point cannot be used.
  init(
    _ wanted: MountEntry, table: [MountEntry], connections: Int? = nil, size: NodeSize = .local,
    isFar: Bool = false, isCluster: (Endpoint) async -> Bool
  ) async throws {
    entry = wanted
    entry.options += "," + MountEntry.marker
    listed = table.last { $0.directory == wanted.directory }
    let isChosen = listed.map { $0.isAdded || $0.options.contains("nconnect=") } ?? false
    let fitting = isFar ? 1 : size.connections
    entry.connections = listed?.connections ?? connections ?? fitting
    self.connections = connections ?? (isChosen ? entry.connections : fitting)
    guard let listed else { return }
    let hasExport = listed.export.normalizedPath == wanted.export
    if listed.isAdded {
      // The administrator may have changed the options, which are then kept.
      let kept = listed.redirected(to: wanted.server)
      let mark = MountEntry.readOnlyMarker
      let usual = entry.options(without: "ro", mark)
      let isRestricted = listed.has("ro") && !listed.has(mark)
      if hasExport, isRestricted || kept.options(without: "ro", mark) != usual {
        entry = kept
      } else if isRestricted {
        entry.options = "ro," + usual
      }
      entry.connections = self.connections
      return
    }
    let line = "\(MountEntry.table) already mounts \(listed.source) on \(listed.directory)"
    guard let server = listed.server, await isCluster(server) else {
      throw SetupError("\(line), from another server or port; choose another --mount")
    }
    guard hasExport else {
      throw SetupError("\(line); give --export \(listed.export.shellWord), or another --mount")
    }
    guard !listed.hasOldVersion else { throw SetupError(listed.versionAdvice) }
    entry = listed
  }

  /// Checks that the mount is possible and would hide nothing.
  func check() throws {
    guard MountEntry.hasHelper else {
      throw SetupError("--mount needs mount.nfs4; install nfs-common (Debian) or nfs-utils (RHEL)")
    }
    guard listed == nil else { return }
    let present = entry.present
    // An interrupted run may have mounted it.
    if let present, present.export == entry.export,
      ClusterMounts(includesMDS: true).contains(present)
    {
      return
    }
    guard present == nil, try LocalHost.names(in: entry.directory).isEmpty else {
      throw SetupError(
        "\(entry.directory) is a mount point or is not empty; choose another --mount")
    }
  }

  /// Takes an export at the server's root from the peer, because Linux follows no referral there.
  mutating func preferPeer(_ status: ClientStatus, isRunning: Bool) async throws {
    let exports = status.exports(shownAt: entry.export)
    // A peer cannot relay Kerberos credentials.
    guard status.kerberos == nil, exports.contains(where: { $0.path == "/" && $0.servesMetadata })
    else { return }
    var remedy = "run 'p2pnfs doctor' when the peer is running, and then this command again"
    if !entry.isAdded {
      remedy = "unmount it, delete its line in \(MountEntry.table), and run this command again"
    } else if let address = ClusterMounts(includesMDS: false).mountAddress {
      let peer = Endpoint(host: address, port: 2049)
      if isRunning ? try await Self.acceptsMounts(peer) : listed?.namesPeer == true {
        entry = entry.redirected(to: peer)
        return
      }
    }
    LocalHost.report("Warning: the MDS answers all lookups in \(entry.directory); \(remedy).")
  }

  /// Waits briefly for the port, which a peer opens when it learns of `serve.metadata`.
  private static func acceptsMounts(_ peer: Endpoint) async throws -> Bool {
    // The node's own NFS server may have that port, and would reply too.
    guard !LocalHost.kernelServerListens(on: 2049) else { return false }
    let prober = Prober(group: MultiThreadedEventLoopGroup.singleton)
    for _ in 0..<25 {
      if (try? await prober.ping(HostPort(host: peer.host, port: peer.port))) != nil { return true }
      try await Task.sleep(for: .milliseconds(200))
    }
    return false
  }

  /// Mounts the export and then changes the table, so that a failed mount leaves it as it was.
  /// - Parameter isNewPeer: whether a present mount dates from before the peer.
  func install(mountsNow: Bool, isNewPeer: Bool) async throws {
    if mountsNow {
      try await mount(isNewPeer: isNewPeer)
    } else if entry.present == nil {
      try LocalHost.makeDirectory(entry.directory)
      LocalHost.report("When the peer is running: mount \(entry.directory.shellWord)")
    }
    if let advice = connectionAdvice(present: entry.present) { LocalHost.report(advice) }
    if listed == nil { return try await entry.addToTable() }
    try await MountEntry.changeTable { $0 == listed ? entry : $0 }
    if !entry.isAdded {
      LocalHost.report("Kept the line for \(entry.directory) in \(MountEntry.table)")
    }
  }

  /// Says what to do if the mount has fewer connections than it should.
  func connectionAdvice(present: MountEntry?) -> String? {
    if entry.connections < connections {
      return "For faster reads, set nconnect=\(connections) for \(entry.directory) in "
        + "\(MountEntry.table)."
    }
    guard let present, present.connections < connections else { return nil }
    return "Warning: nconnect=\(connections) is not in effect, because Linux keeps the value of a "
      + "server's first mount. Set it for every mount that 'p2pnfs mounts' lists, unmount them "
      + "all, and mount them again."
  }

  private func mount(isNewPeer: Bool) async throws {
    let directory = entry.directory
    let previous = entry.present
    if let previous {
      let differs = listed != nil && listed != entry
      if !differs, !isNewPeer, await !previous.isStale { return }
      guard try await previous.unmount() else {
        guard listed?.export ?? entry.export == entry.export else {
          throw SetupError("\(directory) is busy; stop the users that 'p2pnfs mounts' names")
        }
        return LocalHost.report(
          "Warning: \(directory) is busy and stays as it is. Unmount and mount it when it is idle.")
      }
    }
    let isNew = !LocalHost.exists(directory)
    try LocalHost.makeDirectory(directory)
    if try await entry.mount() { return }
    if isNew { rmdir(directory) }
    if previous != nil, listed != entry { _ = try await listed?.mount() }
    throw SetupError(
      "the peer is running, but \(entry.source) cannot be mounted. Check --export against the "
        + "output of 'p2pnfs init' on the server, and run 'p2pnfs doctor' to check the NFS client.")
  }
}
