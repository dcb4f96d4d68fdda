import Dispatch
import Exports
import Glibc
import Linux
import NFSv4
import NIOCore
import Support
import Synchronization
import Telemetry
import XDR

/// The files whose blocks peers may hold. Peers evict everything that is not listed here, so a file
/// is withdrawn from all caches, including those of stopped peers, by removing its entry.
///
/// A cache knows only the hash of a filehandle. This list leads back to the file, which spares the
/// MDS from walking whole exports. It is kept in a journal in the ``StateStore``. A lost record
/// only makes peers fetch the file again, so appends are neither awaited nor flushed.
///
/// A long journal in a shared store is loaded in the background, so that it does not delay a
/// takeover. Until then, peers keep their blocks and ask the MDS before they upload any.
public final class DistributedFiles: Sendable {
  private struct Journal {
    /// The number of records in the document; nil if it must be rewritten.
    var count: Int?
    var retryAt: Int64 = 0
  }

  package static let document = "distributed"
  private static let formatVersion: UInt32 = 2
  let table: TableLock<DistributionTable>
  let queue = DispatchQueue(label: "p2pnfs.DistributedFiles")
  /// The records that await writing; nil if there were too many.
  private let unwritten = Mutex<[Distributed]?>([])
  private let journal = Mutex(Journal())
  private let admissionCount = Atomic<Int>(0)
  /// The number of new admissions after which unused classes are forgotten.
  private static let sweepInterval = 1 << 17
  private let isLoaded = Atomic<Bool>(false)
  /// Stands for all exports in `privateExports`, after a journal has been lost. No export has it.
  private static let anyExport: UInt32 = 0
  private let store: any StateStore
  private let problems: ProblemTracker

  init(store: any StateStore, problems: ProblemTracker, limit: Int = 1 << 20) {
    table = TableLock(DistributionTable(limit: limit, position: .random(in: 0...(.max))))
    self.store = store
    self.problems = problems
    guard store.isShared else {
      load(limit: limit, attempts: 1)
      return
    }
    let done = DispatchSemaphore(value: 0)
    queue.async {
      self.load(limit: limit, attempts: 10)
      done.signal()
    }
    _ = done.wait(timeout: .now() + .milliseconds(200))
  }

  private func load(limit: Int, attempts: Int) {
    var bytes: ByteBuffer?
    for attempt in 1...attempts {
      do throws(StateStoreError) {
        bytes = ByteBuffer(bytes: try store.read(Self.document) ?? [])
        break
      } catch {
        if attempt == attempts { report(error.description) } else { sleep(1) }
      }
    }
    // The new position makes peers check all their files again.
    var loaded = DistributionTable(limit: limit, position: .random(in: 0...(.max)))
    var decoder = XDRDecoder(bytes ?? ByteBuffer())
    let isValid = (try? decoder.uint32()) == Self.formatVersion
    if !isValid, bytes?.readableBytes != 0 {
      loaded.apply(Distributed(id: 0, export: Self.anyExport, privateChange: 0))
    }
    if isValid {
      var count = 0
      var unread = decoder.remainingBytes
      while let record = try? Distributed(from: &decoder) {
        loaded.apply(record)
        count = count + 1
        unread = decoder.remainingBytes
      }
      // If a crash left the last record incomplete, the first write replaces the document.
      if unread == 0 { journal.withLock { [count] in $0.count = count } }
    }
    table.withLock { table in
      table.forEachRecord { loaded.apply($0) }
      table = loaded
      isLoaded.store(true, ordering: .releasing)
    }
  }

  /// A number that changes whenever peers must evict something.
  public var position: UInt64 { table.withLock { $0.position } }

  /// The exports of which peers have ever held private files.
  var privateExports: Set<UInt32> { table.withLock { $0.privateExports } }

  /// Whether a peer may still hold private files of the export with this ID.
  public func mayIncludePrivateFiles(of export: UInt32) -> Bool {
    !isLoaded.load(ordering: .acquiring)
      || !privateExports.isDisjoint(with: [export, Self.anyExport])
  }

  /// Returns the upper halves of the IDs withdrawn after a `position`; nil if they are not known.
  public func withdrawn(since: UInt64) -> [UInt64]? {
    table.withLock { $0.withdrawn(since: since) }
  }

  /// Whether a member may keep the blocks whose `FileID` has this upper half.
  /// - Parameter member: nil for one whose rights are not known now. It keeps what is listed.
  public func mayKeep(_ id: UInt64, _ member: MemberID?) -> Bool {
    guard isLoaded.load(ordering: .acquiring) else { return true }
    guard let entry = access(to: id) else { return false }
    guard let member else { return true }
    return entry.privateChange == nil || entry.holders.contains(member)
      || entry.permissionClass.map { wasAdmitted(member, to: $0) } == true
  }

  /// Records that a member has been admitted to the permission class with this ID.
  public func recordAdmission(of member: MemberID, to id: UInt64, in export: UInt32) {
    guard table.withLock({ $0.use(id)?.holders.contains(member) }) != true else { return }
    apply(Distributed(id: id, export: export, privateChange: 0, holders: [member]))
    guard admissionCount.add(1, ordering: .relaxed).newValue % Self.sweepInterval == 0 else {
      return
    }
    queue.async { self.forgetUnusedClasses() }
  }

  /// At a filer, each state of a private directory, pack or file is a class. A peer whose class is
  /// forgotten just before its use is recorded again when it renews its admission.
  func forgetUnusedClasses() {
    let all = table.withLock { $0.entries }.all
    let used = Set(all.compactMap(\.permissionClass))
    let unused = all.filter { $0.source == nil && $0.privateChange == 0 && !used.contains($0.id) }
    _ = withdraw(unused.map(\.id))
  }

  /// Whether a member has ever been admitted to the permission class with this ID.
  public func wasAdmitted(_ member: MemberID, to id: UInt64) -> Bool {
    access(to: id)?.holders.contains(member) == true
  }

  /// Returns the ID of the permission class under which a version is listed, if there is one.
  public func permissionClass(of version: FileVersion) -> UInt64? {
    access(to: version.file.high).flatMap {
      $0.privateChange == version.change ? $0.permissionClass : nil
    }
  }

  /// Schedules a check whether peers may still hold the entries with these upper halves of IDs,
  /// and the files with these inode numbers.
  public func suspect(_ ids: [UInt64] = [], inodes: [UInt64] = []) {
    table.withLock { table in
      table.suspect(ids)
      for inode in inodes { table.suspect(inode: inode) }
    }
  }

  /// Like `suspect`, for remote entries that are in use. Each is checked at most once a day.
  public func recordUse(of ids: [UInt64] = [], inodes: [UInt64]) {
    table.withLock { $0.recordUse(of: ids, inodes: inodes, today: HostClock.day) }
  }

  /// Returns the packs that peers may hold of some directories, including superseded ones.
  /// - Returns: the upper half of each pack's ID, with its directory's filehandle.
  public func packs(of directories: Set<[UInt8]>) -> [(id: UInt64, directory: [UInt8])] {
    guard !directories.isEmpty else { return [] }
    return table.withLock { $0.entries }.all.compactMap { record in
      guard !record.pack.isEmpty, let handle = record.source?.handle else { return nil }
      return directories.contains(handle) ? (record.id, handle) : nil
    }
  }

  /// Whether a file is listed as public.
  public func isPublic(_ file: FileID) -> Bool {
    access(to: file.high).map { $0.privateChange == nil } ?? false
  }

  /// Whether a member has been admitted to this version of a private file.
  public func isHolder(_ member: MemberID, of version: FileVersion) -> Bool {
    guard let entry = access(to: version.file.high) else { return false }
    return entry.privateChange == version.change && entry.holders.contains(member)
  }

  /// Withdraws the entries whose `FileID`s have these upper halves.
  /// - Returns: how many of them were listed.
  public func withdraw(_ ids: [UInt64]) -> Int {
    let listed = ids.compactMap { entry($0) }
    for entry in listed { apply(Distributed(id: entry.id, export: entry.export)) }
    return listed.count
  }

  /// Like `withdraw`, but blocks until the journal is loaded, and also checks the packs soon.
  public func withdraw(revealing files: [UInt64]) -> Int {
    guard !files.isEmpty else { return 0 }
    queue.sync {}
    table.withLock { $0.suspectAll(below: []) }
    return withdraw(files)
  }

  func entry(_ id: UInt64) -> Distributed? { table.withLock { $0.entries[id] } }

  /// Returns only those fields of an entry that say who may hold it.
  private func access(to id: UInt64) -> Distributed? {
    table.withLock { $0.entries[id, withSource: false] }
  }

  /// - Parameter expected: if given, nothing changes unless this is still the current entry.
  func apply(_ record: Distributed, replacing expected: Distributed? = nil) {
    let (evicted, isFirst) = table.withLock { table -> (Int, Bool) in
      guard expected == nil || table.entries[record.id] == expected else { return (0, false) }
      let isFirst = unwritten.withLock { records -> Bool in
        if records?.count == 65_536 { records = nil }
        records?.append(record)
        return records?.count == 1
      }
      return (table.apply(record), isFirst)
    }
    if isFirst {
      queue.async {
        self.journal.withLock { self.save(&$0) }
        // A longer pause collects larger batches for etcd, and loses more records in a failover.
        if self.store.isShared { usleep(100_000) }
      }
    }
    if evicted > 0 { report("the list is full; narrow the exports' 'serve' rules") }
  }

  private func save(_ journal: inout Journal) {
    let added = unwritten.withLock { records -> [Distributed]? in
      defer { records = [] }
      return records
    }
    let live = table.withLock { $0.entries.count }
    var encoder = XDREncoder()
    if let added, let count = journal.count, count < 2 * live + 4096 {
      for record in added { record.encode(to: &encoder) }
      journal.count = count + added.count
      let bytes = Array(encoder.finishContiguous().readableBytesView)
      if (try? store.append(bytes, to: Self.document)) != nil { return }
    }
    journal.count = nil
    guard HostClock.uptime >= journal.retryAt else { return }
    let snapshot = table.withLock { $0 }
    encoder = XDREncoder()
    encoder.uint32(Self.formatVersion)
    snapshot.forEachRecord { $0.encode(to: &encoder) }
    do throws(StateStoreError) {
      try store.replace(Self.document, with: Array(encoder.finishContiguous().readableBytesView))
      journal.count = snapshot.privateExports.count + snapshot.entries.count
    } catch {
      journal.retryAt = HostClock.uptime + 10
      report(error.description)
    }
  }

  private func report(_ detail: String) {
    problems.report(
      Problem(.distributedFilesLost, subject: "distributed files", detail: detail),
      for: .seconds(12))
  }

  var tableSizes: [TableSize] { [TableSize("distributed_files", table.withLock { $0.weight })] }
}

extension Problem.Kind {
  static let distributedFilesLost = Problem.Kind(
    .stateNotSaved,
    summary: "the MDS cannot record all files that peers cache, so peers will fetch some again")
}
