import ClusterWire
import Coherence
import Dispatch
import Exports
import NFSServer
import NFSv4
import Support

/// Compares directory objects with the file system, and invalidates those that differ.
final class DirectoryValidator: Sendable {
  /// How often `outdateNames` checks whether the peers have acknowledged the end of an object.
  private static let acknowledgementPoll = DispatchTimeInterval.milliseconds(50)

  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules
  private let objects: DistributedDirectories
  private let schedule: DirectoryExport.Schedule

  init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules,
    objects: DistributedDirectories, schedule: @escaping DirectoryExport.Schedule
  ) {
    self.operations = operations
    self.serveRules = serveRules
    self.objects = objects
    self.schedule = schedule
  }

  /// Compares an object with its directory, and invalidates it if they differ. May block.
  /// - Parameter entries: whether to compare the attributes of the entries too.
  /// - Returns: whether the object is still valid.
  @discardableResult
  func validate(_ distribution: DistributedDirectory, entries: Bool) -> Bool {
    let key = distribution.key
    let event = objects.withTable { $0.unverifiedEvent(of: key) }
    guard operations.directories.withLog({ distribution.isCurrent(in: $0) }) else { return false }
    let changed: [UInt64]?
    do throws(DirectoryScanner.Failure) {
      var scanner = try DirectoryScanner(
        distribution.name.directory, operations: operations, serveRules: serveRules)
      changed = try scanner.differences(from: distribution.snapshot, entries: entries)
    } catch {
      // An outage says nothing about the directory, and peers stop using the object in time.
      if case .status(.NFS4ERR_DELAY) = error, distribution.snapshot.remote != nil { return false }
      changed = [distribution.snapshot.fileid]
      if distribution.snapshot.listed != nil { outdateNames(in: distribution) }
    }
    if let changed {
      objects.invalidate(distribution, changed: changed)
      // If the directory itself has changed, any of its files may have been removed.
      let all =
        changed.contains(distribution.snapshot.fileid) ? distribution.snapshot.remote?.fileids : nil
      serveRules.distributed.suspect(inodes: all ?? changed)
    }
    objects.withTable { if entries { $0.recordComparison(of: key, after: event) } }
    return changed == nil
  }

  /// Makes clients look up the names in a directory again, because a program on the server has
  /// removed one that an incomplete object lists.
  ///
  /// A client may have had the directory's new change attribute from the MDS and then the old name
  /// from its peer. It would keep that name until the directory changes again, so the MDS changes
  /// it as soon as no peer uses the object.
  func outdateNames(in known: DistributedDirectory) {
    let directory = known.name.directory
    guard objects.withTable({ $0.outdatedNames.insert(directory).inserted }) else { return }
    advanceChange(of: directory, [DirectoryLog.permissions(of: known.snapshot.fileid)])
  }

  private func advanceChange(of directory: NfsFh4, _ fileids: [UInt64]) {
    let now = operations.currentTime
    guard operations.directories.logging({ $0.beginChange(of: fileids, now: now) }) == nil else {
      return DispatchQueue.global().asyncAfter(deadline: .now() + Self.acknowledgementPoll) {
        [weak self] in self?.advanceChange(of: directory, fileids)
      }
    }
    schedule(directory.exportID) { [self] mayRun in
      _ = objects.withTable { $0.outdatedNames.remove(directory) }
      if mayRun {
        try? DirectoryScanner(directory, operations: operations, serveRules: serveRules)
          .advanceChange()
      }
      operations.directories.withLog { $0.endChange(of: fileids) }
    }
  }
}
