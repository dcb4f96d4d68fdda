import Exports
import NFSv4
import Support

extension FilerExport {
  var isOutOfReach: Bool { meter.isOutOfReach }

  /// Whether the filer cannot take a client's opens and locks.
  package var isUnavailable: Bool { meter.stalledAt != nil || client.isFilerInGrace }

  /// Whether `revalidate_seconds` is above its default, so that cached state can outlast a stall.
  var acceptsLateChanges: Bool {
    definition.revalidateTime > FilerMeter.stallTime + FilerObject.cacheTime
  }

  /// The time of the oldest cached state that a call acts on now.
  var recently: Instant {
    let isLenient = if case .forPeers = Freshness.current { true } else { isOutOfReach }
    return isLenient ? min(checkTime, MonotonicClock.now() - definition.revalidateTime) : checkTime
  }

  /// The same for a check on which peers rely for a further `revalidate_seconds`.
  var checkTime: Instant {
    let now = if case .since(let start) = Freshness.current { start } else { MonotonicClock.now() }
    return now - FilerObject.cacheTime
  }

  /// For how long the MDS keeps what it has built of an unused directory. Building it again would
  /// cost a later job round trips, or fail during an outage.
  package var retentionTime: Duration {
    max(definition.revalidateTime, meter.isFar ? .seconds(900) : .zero)
  }

  /// Invalidates what was cached before `time` of a path's object, its ancestors, its descendants
  /// and all objects without a known path. The path starts with the export's name. Never blocks.
  package func invalidate(_ path: String, seenBefore time: Instant) {
    func names(_ path: [UInt8]) -> [[UInt8]] {
      path.split(separator: UInt8(ascii: "/")).map(Array.init)
    }
    let (wanted, root) = (names(Array(path.utf8)), names(Array(definition.pseudo.utf8)))
    guard zip(root, wanted).allSatisfy(==) else { return }
    var directories: [NfsFh4: [[UInt8]]?] = [:]
    func isAffected(_ location: FilerObject.Location) -> Bool {
      let above =
        directories[location.directory]
        ?? objects.cached(remote: location.directory).flatMap(visibility.lastPath).map(names)
      directories[location.directory] = .some(above)
      return above.map { zip(root + $0 + [location.name], wanted).allSatisfy(==) } ?? true
    }
    for object in objects.all where object.lastSeen.ticket.sentAt < time {
      let locations = object.state.withLock { $0.locations }
      if locations.isEmpty || locations.contains(where: isAffected) { object.inode.invalidate() }
    }
  }

  /// Refuses to begin what would hold a thread for the rest of an outage.
  /// - Throws: NFS4ERR_DELAY.
  func requireReach() throws(Nfsstat4) {
    guard !isOutOfReach else { throw .NFS4ERR_DELAY }
  }
}
