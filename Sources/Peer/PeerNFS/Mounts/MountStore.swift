import Glibc
import NFSv4
import NIOCore
import Support
import Telemetry
import XDR

extension Problem.Kind {
  static let mountTableUnwritable = Problem.Kind(
    "mount_table_unwritable",
    summary: "cannot save the open files of this node's mounts, so a restart could close them",
    remedy: "check that the file's directory is writable and has free space")
}

/// The ``MountTable`` behind a lock, with a ``RecordFile`` from which the next process restores it.
///
/// Each change is stored before the lock is released, so no reply waits for it. The file needs no
/// fsync(2), because a crash of the host also ends the clients. It exists while there are clients.
final class MountStore: Sendable {
  /// The part of the table that a record describes.
  private struct Name: FastHashable, Sendable {
    /// The order in which the records are restored.
    enum Kind: UInt64 { case client, open, pin, unsettled }

    let kind: Kind
    var clientid: Clientid4 = 0
    var key: MountOpen.Key?

    var hashedWords: (UInt64, UInt64) {
      let words = key?.hashedWords ?? (clientid, 0)
      return (words.0, words.1 ^ kind.rawValue << 60)
    }
  }

  private struct State: Sendable {
    var table = MountTable()
    var path: String?
    var problems: ProblemTracker?
    var file: RecordFile?
    var places: [Name: RecordFile.Place] = [:]
    /// The buffer in which a record is encoded.
    var scratch = ByteBuffer()
    /// Why there is no file. `maintain` tries again.
    var failure: IOError?
    /// Whether a journal has replaced the file. See `handOver`.
    var isStopping = false

    mutating func saveChanges() {
      defer { table.changes.removeAll(keepingCapacity: table.changes.count < 64) }
      guard failure == nil, path != nil else { return }
      guard file != nil, !table.clients.isEmpty else { return rewrite() }
      do throws(IOError) { try store(table.changes) } catch { fail(error) }
    }

    /// Replaces the file by one that has just the table.
    mutating func rewrite() {
      guard let path else { return }
      let (journal, records) = (path, path + MountStore.suffix)
      file = nil
      places = [:]
      failure = nil
      // Remove any leftover file, because another user could own it.
      for name in [journal, records] { unlink(name + ".new") }
      do throws(IOError) {
        if table.clients.isEmpty {
          try remove(journal, records)
        } else if isStopping {
          var encoder = XDREncoder()
          encoder.uint64(MountStore.magic - 1)
          encoder.array(table.snapshot) { $0.encodeForJournal(to: &$1) }
          try WholeFile.replace(journal, with: Array(buffer: encoder.finishContiguous()))
          try remove(records)
        } else {
          file = try RecordFile(creating: records + ".new", magic: MountStore.magic)
          try store(table.snapshot)
          guard rename(records + ".new", records) == 0 else {
            throw IOError(errnoCode: errno, reason: "rename")
          }
          try remove(journal)
        }
      } catch {
        fail(error)
      }
    }

    private func remove(_ paths: String...) throws(IOError) {
      for path in paths where unlink(path) != 0 && errno != ENOENT {
        throw IOError(errnoCode: errno, reason: "unlink")
      }
    }

    private mutating func store(_ changes: [MountTable.Change]) throws(IOError) {
      for change in changes {
        let (name, isRemoval) = MountStore.describe(change)
        var previous: RecordFile.Place?
        if isRemoval {
          previous = places.removeValue(forKey: name)
        } else {
          scratch.clear()
          var encoder = XDREncoder(exchange(&scratch, with: ByteBuffer()))
          change.encode(to: &encoder)
          let record = encoder.finishContiguous()
          previous = (try file?.add(record)).flatMap { places.updateValue($0, forKey: name) }
          if record.storageCapacity <= 4096 { scratch = record }
        }
        if let previous { file?.remove(previous) }
      }
      file?.commit()
    }

    private mutating func fail(_ error: IOError) {
      failure = error
      file = nil
      places = [:]
      // An outdated file would restore wrong stateids.
      guard let path else { return }
      for suffix in ["", MountStore.suffix, MountStore.suffix + ".new"] { unlink(path + suffix) }
    }
  }

  /// The start of the file, whose last two bytes are the version of its format.
  private static let magic: UInt64 = 0x7032_706d_6f75_0003
  /// What the name of the file has beyond that of the journal.
  private static let suffix = ".records"
  /// The file is rewritten when it has this many bytes beyond twice those that are in use.
  static let slackBytes = 4 << 20

  private let state = TableLock(State())

  private static func describe(_ change: MountTable.Change) -> (name: Name, isRemoval: Bool) {
    switch change {
    case .client(let id, let client): (Name(kind: .client, clientid: id), client == nil)
    case .open(let key, let open): (Name(kind: .open, key: key), open == nil)
    case .pin(let key, let pin): (Name(kind: .pin, key: key), pin == nil)
    case .unsettled(let key, let pending): (Name(kind: .unsettled, key: key), pending == nil)
    }
  }

  /// Loads the table of the previous process, and saves all further changes.
  func restore(_ name: String, in directory: String, problems: ProblemTracker) {
    let path = directory + "/" + name
    // A journal is never older than the records beside it.
    let previous = access(path, F_OK) == 0 ? path : path + Self.suffix
    guard let changes = Self.changes(in: Self.contents(of: previous)) else {
      let detail = "a newer version of p2pnfs wrote it; remove it and restart the peer"
      return problems.report(
        Problem(.mountTableUnwritable, subject: previous, detail: detail), for: .seconds(Int32.max))
    }
    state.withLock { state in
      state.path = path
      state.problems = problems
      for change in changes { state.table.apply(change) }
      state.table.isRestored = !state.table.opens.isEmpty
      state.table.outdateUnconfirmedPins(now: .zero) { _, _ in .zero }
      state.table.changes = []
      state.rewrite()
    }
  }

  /// Stores the table as a journal of format 2 from now on, which the previous release reads after
  /// a rollback. Each change rewrites that, so call it just before the process exits.
  func handOver() {
    state.withLock { state in
      state.isStopping = true
      state.rewrite()
      guard state.failure != nil else { return }
      // The records are smaller, because they do not contain the files of recent opens.
      state.isStopping = false
      state.rewrite()
    }
  }

  /// Returns the changes that restore a table; nil if the format is newer than this version's.
  static func changes(in contents: ByteBuffer) -> [MountTable.Change]? {
    var decoder = XDRDecoder(contents)
    switch (try? decoder.uint64()) ?? 0 {
    case magic:
      return RecordFile.records(in: contents).compactMap { try? MountTable.Change(xdr: $0) }
        .sorted { describe($0).name.kind.rawValue < describe($1).name.kind.rawValue }
    case magic - 1:
      var changes: [MountTable.Change] = []
      // The last batch is incomplete if the process was killed while it wrote that.
      while let batch = try? decoder.array(limit: .max, MountTable.Change.init(from:)) {
        changes += batch
      }
      return changes
    case let other: return other >> 16 == magic >> 16 && other > magic ? nil : []
    }
  }

  /// Calls `body` with the table locked, and saves its changes.
  @inline(__always) func withTable<Value, Failure>(
    _ body: (inout MountTable) throws(Failure) -> Value
  ) throws(Failure) -> Value {
    try state.withLock { state throws(Failure) in
      defer { if !state.table.changes.isEmpty { state.saveChanges() } }
      return try body(&state.table)
    }
  }

  /// Replaces a file that was removed, could not be written or is mostly empty, and reports a
  /// failure. Call it about once a second.
  func maintain() {
    guard case (let path?, let problems?) = state.withLock({ ($0.path, $0.problems) }) else {
      return
    }
    let isMissing = access(path + Self.suffix, F_OK) != 0
    let failure = state.withLock { state in
      let isDue = state.file.map { file in
        isMissing || file.size.bytes > 2 * file.size.usedBytes + Self.slackBytes
      }
      if isDue == true || state.failure != nil { state.rewrite() }
      return state.failure
    }
    guard let failure else { return }
    let detail = String(cString: strerror(failure.errnoCode))
    problems.report(
      Problem(.mountTableUnwritable, subject: path, detail: detail), for: Problem.recurrence)
  }

  /// Returns the contents of a file, or nothing if it is missing, is a symbolic link or belongs to
  /// another ordinary user.
  private static func contents(of path: String) -> ByteBuffer {
    var status = stat()
    guard lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG,
      [0, geteuid()].contains(status.st_uid)
    else { return ByteBuffer() }
    return ByteBuffer(bytes: (try? WholeFile.read(path)) ?? [])
  }
}
