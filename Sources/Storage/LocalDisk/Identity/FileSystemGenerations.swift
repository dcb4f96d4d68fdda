import Exports
import Foundation
import Glibc
import Linux
import Logging
import NFSv4
import Synchronization

/// One period during which a file system is known to have remained the same one.
///
/// Within a generation, a filehandle and a ctime identify a file's contents. Across generations
/// they do not, so every change attribute includes the generation. Peers and clients both key their
/// caches by change attribute, and a new generation invalidates both without invalidating handles.
///
/// All exports and bind mounts of one superblock share one instance.
package final class FileSystemGeneration: Sendable {
  /// When the generation began, in the format of a change attribute. Also its unique number.
  package let number: UInt64
  /// The value that handles contain when nothing else distinguishes their object from one on a
  /// replacement file system.
  let handleEpoch: UInt32
  /// Whether `handleEpoch` ends with the generation.
  let mayReuseHandles: Bool
  let evidence: MountEvidence
  package let ended: EndedVersions
  /// The directory versions that `NameWatch` has ended; nil if it cannot watch directories. This
  /// table is not saved, because a crash would lose pending events anyway. Instead, each start of
  /// the MDS raises the change attribute of all directories that changed during the generation.
  package let directories: EndedVersions?
  private let offset: UInt64
  private let image: Mutex<ImageFile?>
  private let isOverwrittenFlag: Atomic<Bool>

  /// - Parameter fixedEpoch: nil if handles can repeat on another file system at the same mount
  ///   point.
  fileprivate init(
    number: UInt64, offset: UInt64, fixedEpoch: UInt64?, _ evidence: MountEvidence,
    image: ImageFile?, isOverwritten: Bool, ended: EndedVersions, traits: FileSystemTraits
  ) {
    directories =
      traits.reportsAllNames
      ? EndedVersions(EndedVersions.Table(), isStored: false, type: .NF4DIR) : nil
    self.ended = ended
    self.number = number
    self.offset = offset
    self.evidence = evidence
    self.image = Mutex(image)
    isOverwrittenFlag = Atomic(isOverwritten)
    mayReuseHandles = fixedEpoch == nil
    handleEpoch = (fixedEpoch ?? number).folded
  }

  /// Whether the image file was written while mounted. The kernel then serves a changing mixture of
  /// both images, which peers must not cache.
  package var isOverwritten: Bool { isOverwrittenFlag.load(ordering: .relaxed) }

  /// The change attribute that clients and peers see for a ctime. Later generations add more, so
  /// the attribute of an unchanged file increases across a reboot.
  package func changeAttribute(_ ctime: Changeid4) -> Changeid4 {
    ctime &+ offset &+ (isOverwritten ? 1 : 0)
  }

  /// The same for an object whose version can end without a new ctime.
  package func changeAttribute(_ ctime: Changeid4, of status: FileStatus) -> Changeid4 {
    guard status.isDirectory, let directories, renewsDirectories(changedAt: ctime) else {
      return changeAttribute(ctime) &+ ended.count(of: status)
    }
    let run = max(directories.loadedAt, number) - number
    return changeAttribute(ctime) &+ run &+ directories.count(of: status)
  }

  /// Whether a ctime lies within the generation, with a second of tolerance for a coarse clock.
  package func renewsDirectories(changedAt ctime: Changeid4) -> Bool { ctime &+ 1 << 30 >= number }

  /// Updates `isOverwritten`. Blocks on the disk.
  /// - Returns: the image's path if it has been overwritten.
  func checkImage() -> String? {
    image.withLock { image in
      if image?.pollForWrites() == true { isOverwrittenFlag.store(true, ordering: .relaxed) }
      return isOverwritten ? image?.path ?? "the file was deleted" : nil
    }
  }
}

/// Assigns generations to file systems and keeps them in the ``StateStore``.
///
/// A generation continues only if ``MountEvidence`` or `ExportPortability` proves that it may.
/// Losing the document makes caches cold but never wrong.
package final class FileSystemGenerations: Sendable {
  /// The maximum number of recorded file systems, and of mount points for each. The oldest is
  /// dropped.
  private static let limit = 4096

  private struct Record: Codable, Hashable {
    var number: UInt64
    var evidence: MountEvidence
    /// Since when it has been served at each mount point (an export and a mount ID). The record is
    /// released when other file systems have taken over all of its mount points.
    var places: [String: UInt64] = [:]
    /// Set once the image was written while mounted. Only a new mount ends that condition.
    var isOverwritten: Bool?
    var ended: EndedVersions.Table?
  }

  private struct Stored: Codable, Hashable {
    var version = 1
    /// Before this time, mount points without a record may have had another file system.
    var completeSince: UInt64
    var records: [Record] = []
  }

  private struct Mounted {
    weak var generation: FileSystemGeneration?
  }

  private struct State {
    var stored: Stored
    /// By device number, which cannot be reused while the server holds the file system open.
    var mounted: [String: Mounted] = [:]
    /// By export ID, the generations of the previous leader, until the export is first opened.
    var inherited: [UInt32: UInt64]
    /// By generation. A table is kept while its mount is unused, because `CloseWatch` updates it.
    var ended: [UInt64: EndedVersions] = [:]
  }

  package static let document = TreeDocuments.fileSystemGenerations
  private let store: any StateStore
  private let bootID: String?
  private let logger: Logger
  /// An MDS that exports only filers has never stored the document, and does not miss it.
  private let isLossUnreported: Atomic<Bool>
  private let started = FileSystemGenerations.now
  /// Held while the document is written, which is rare and never happens on an event loop.
  private let state: Mutex<State>
  private let endedCount = Atomic(0)

  /// - Parameters:
  ///   - isFirstRun: whether no client can hold anything from this store yet.
  ///   - inherited: the result of `ExportPortability.verify`.
  package init(
    store: any StateStore, bootID: String?, isFirstRun: Bool, inherited: [UInt32: UInt64],
    logger: Logger
  ) throws(StorageError) {
    let found = try store.readJSON(Stored.self, from: Self.document)
    let stored = found?.version == 1 ? found : nil
    self.store = store
    self.bootID = bootID
    self.logger = logger
    isLossUnreported = Atomic(stored == nil && !isFirstRun)
    state = Mutex(
      State(
        stored: stored ?? Stored(completeSince: isFirstRun ? 0 : Self.now), inherited: inherited))
  }

  /// Returns the generation of a file system that is about to be served. Blocks on the disk.
  /// - Parameter subvolume: the btrfs subvolume if handles do not name it, else 0.
  /// - Returns: also the time since which the mount point has had this generation.
  package func generation(
    of probe: MountProbe, subvolume: UInt, export: ExportDefinition, mountID: UInt32
  ) -> (generation: FileSystemGeneration, since: UInt64) {
    if isLossUnreported.exchange(false, ordering: .relaxed) {
      logger.warning(
        "cannot read the file system generations; peers will validate their caches again",
        metadata: ["store": "\(store.location)"])
    }
    // Outside of the lock, because a file system that does not respond must not block the others.
    let (evidence, image) = probe.evidence(bootID: bootID, subvolume: subvolume)
    let (device, mountPoint) = ("\(probe.device) \(subvolume)", "\(export.exportID) \(mountID)")
    let fixedEpoch = probe.mayReuseHandles ? nil : probe.uuidDigest
    // A general FUSE daemon may have changed its source unnoticed while the server was stopped.
    let notBefore = probe.traits.hasHiddenSource ? started : 0
    return state.withLock { state in
      let before = state.stored
      let inherited = state.inherited.removeValue(forKey: export.exportID)
      state.mounted = state.mounted.filter { $0.value.generation != nil }
      let generation: FileSystemGeneration
      if let shared = state.mounted[device]?.generation {
        generation = shared
      } else {
        let record = Self.record(for: evidence, inherited: inherited, in: state.stored)
        let ended = state.ended[record.number] ?? resume(record.ended, on: probe.traits)
        state.ended[record.number] = ended
        generation = FileSystemGeneration(
          number: record.number, offset: max(record.number, notBefore),
          fixedEpoch: fixedEpoch, record.evidence, image: image,
          isOverwritten: record.isOverwritten == true, ended: ended, traits: probe.traits)
        state.mounted[device] = Mounted(generation: generation)
        if !before.records.contains(where: { $0.number == record.number }) {
          logger.notice(
            "starting a new cache generation: the file system is not known to be unchanged",
            metadata: ["export": "\(export.pseudo)", "type": "\(probe.traits.name)"])
        }
      }
      let since = Self.bind(mountPoint, to: generation, in: &state.stored)
      let numbers = Set(state.stored.records.map(\.number))
      state.ended = state.ended.filter { numbers.contains($0.key) }
      state.ended[generation.number] = generation.ended
      if state.stored != before { write(state.stored) }
      return (generation, max(since, notBefore))
    }
  }

  /// Returns the ended versions that a previous run has stored. On tmpfs and in a trial, all
  /// versions that it shared end too, because they have no watches.
  private func resume(_ stored: EndedVersions.Table?, on traits: FileSystemTraits) -> EndedVersions
  {
    var table = stored ?? EndedVersions.Table()
    let lacksWatches = traits.hidesWrites && table.isShared
    // A file with an ended version is read from its disk again, so spare the later ones.
    if lacksWatches { table.end(0...(traits.isInMemory ? .max : HostClock.change())) }
    return EndedVersions(table, isStored: !lacksWatches)
  }

  /// The number of entries in all `EndedVersions` at the last attempt to store them.
  package var endedVersionCount: Int { endedCount.load(ordering: .relaxed) }

  /// Stores the ended versions if they have changed.
  package func saveEndedVersions() throws {
    try state.withLock { state in
      endedCount.store(state.ended.values.reduce(0) { $0 + $1.table.size }, ordering: .relaxed)
      let changed = state.ended.filter { !$0.value.isStored }.mapValues(\.table)
      guard !changed.isEmpty else { return }
      for (index, record) in state.stored.records.enumerated() {
        state.stored.records[index].ended = changed[record.number] ?? record.ended
      }
      try store.writeJSON(state.stored, to: Self.document)
      for (number, table) in changed { state.ended[number]?.recordStored(table) }
    }
  }

  /// Stores that a generation's image was overwritten, so that a restart does not forget it.
  func recordOverwritten(_ generation: FileSystemGeneration) {
    state.withLock { state in
      guard let index = state.stored.records.firstIndex(where: { $0.number == generation.number }),
        state.stored.records[index].isOverwritten != true
      else { return }
      state.stored.records[index].isOverwritten = true
      write(state.stored)
    }
  }

  /// Returns the record of the inherited generation, or a stored record that `evidence` proves to
  /// be still valid, or else a new record.
  private static func record(for evidence: MountEvidence, inherited: UInt64?, in stored: Stored)
    -> Record
  {
    var evidence = evidence
    if stored.records.contains(where: { evidence.imageChangedWhileAttached(since: $0.evidence) }) {
      evidence.isImageConclusive = false
    }
    let continued =
      stored.records.last { $0.number == inherited }
      ?? stored.records.last { evidence.continues($0.evidence) }
    let latest = stored.records.map(\.number).max() ?? 0
    let isOverwritten = stored.records.contains {
      evidence.isStillMounted(since: $0.evidence)
        && ($0.isOverwritten == true || evidence.isImageWritten(since: $0.evidence))
    }
    return Record(
      number: continued?.number ?? max(now, latest &+ 1), evidence: evidence,
      isOverwritten: isOverwritten, ended: continued?.ended)
  }

  /// Records that a mount point is served from a generation, and returns since when it has been.
  private static func bind(
    _ mountPoint: String, to generation: FileSystemGeneration, in stored: inout Stored
  ) -> UInt64 {
    var since = stored.completeSince
    if !stored.records.contains(where: { $0.number == generation.number }) {
      stored.records.append(Record(number: generation.number, evidence: generation.evidence))
    }
    for index in stored.records.indices where stored.records[index].number != generation.number {
      if stored.records[index].places.removeValue(forKey: mountPoint) != nil { since = now }
    }
    for index in stored.records.indices where stored.records[index].number == generation.number {
      var record = stored.records[index]
      since = record.places[mountPoint] ?? since
      if record.places.count >= limit, let oldest = record.places.min(by: { $0.value < $1.value }) {
        record.places[oldest.key] = nil
        stored.completeSince = now
      }
      record.places[mountPoint] = since
      record.evidence = generation.evidence
      if generation.ended.table != EndedVersions.Table() { record.ended = generation.ended.table }
      if generation.isOverwritten { record.isOverwritten = true }
      stored.records[index] = record
    }
    stored.records.removeAll { $0.places.isEmpty }
    if stored.records.count > limit {
      stored.records.removeFirst()
      stored.completeSince = now
    }
    return since
  }

  private static var now: UInt64 { HostClock.change() }

  private func write(_ stored: Stored) {
    do {
      try store.writeJSON(stored, to: Self.document)
    } catch {
      logger.warning(
        "cannot write the file system generations; caches will be cold after a restart",
        metadata: ["store": "\(store.location)", "error": "\(error)"])
    }
  }
}

extension UInt64 {
  /// Both halves combined into 32 bits.
  var folded: UInt32 { UInt32(truncatingIfNeeded: self ^ (self >> 32)) }
}
