import Crypto
import Exports
import Foundation
import GRDB
import GRDBSQLite
import Glibc
import Logging
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import Synchronization

/// Stores the client recovery records in a SQLite database in the state directory.
///
/// There is one row per client, not per open. It is written when a client acquires its first state
/// and when it is dropped, so synchronous commits are rare. All pending changes form one
/// transaction. The time up to which delegated files were checked is written every few seconds
/// without a sync, because an older value only allows fewer reclaims.
///
/// Each row has a digest and the row count is stored separately, so torn or externally modified
/// data is detected. A corrupt database is moved aside, as is a file that is not a database. While
/// the database cannot be opened or written, requests are refused or granted as `Recovery`
/// describes, and each write tries again.
///
/// Space for a few thousand more clients is reserved at startup in the database and its log. On a
/// file system that writes in place, a full disk therefore does not cause failures for a long time.
/// The journal that is used with etcd could not offer that, because it grows with every change and
/// is rewritten as a whole.
package final class SQLiteRecoveryStore: RecoveryStore {
  static let fileName = "recovery.sqlite"
  /// The maximum number of records read. It exceeds the number of clients that can exist at once.
  static let recordLimit = 1 << 20
  private static let schemaVersion = 2
  private static let digestBytes = 16
  private static let pageBytes = 4096

  /// The recovery data of the previous run.
  package let history: ReclaimHistory
  private let path: String
  private let leaseFile: LeaseFile
  private let reservedBytes: Int
  private let logger: Logger
  private let writes: RecoveryWriteLog
  private let state = Mutex(State())

  private struct State {
    /// Nil until the database can be opened.
    var database: DatabaseQueue?
    /// Whether the previous run's records could not be read. They are deleted with the first new
    /// record.
    var isStale = false
    var lease: UInt32 = 0
    var storedLease: UInt32?
  }

  private enum Corruption: Error {
    case integrity(String)
    case digest
    case count(Int, stated: Int)
    case version(Int)
  }

  /// Loads the recovery records of the previous run and starts a new run.
  /// - Parameters:
  ///   - leaseSeconds: the lease period of the new run.
  ///   - reservedBytes: the disk space to reserve for further records.
  package init(
    stateDirectory: String, leaseSeconds: UInt32, reservedBytes: Int = 256 << 10, logger: Logger
  ) {
    path = stateDirectory + "/" + Self.fileName
    leaseFile = LeaseFile(stateDirectory: stateDirectory)
    self.reservedBytes = reservedBytes
    self.logger = logger
    var history: ReclaimHistory
    var database: DatabaseQueue?
    do {
      (database, history) = try Self.open(path, reservedBytes: reservedBytes)
    } catch  where Self.isCorruption(error) {
      Self.moveAside(path, error, logger)
      history = ReclaimHistory(isLost: true)
      database = try? Self.open(path, reservedBytes: reservedBytes).database
    } catch {
      logger.warning(
        """
        cannot open the client recovery records: clients must reopen their files, and writes are \
        blocked until this is fixed; check free space, I/O errors and that the daemon's user owns \
        the file
        """, metadata: ["path": "\(path)", "error": "\(error)"])
      history = ReclaimHistory(isLost: true)
    }
    let storedLease = history.leaseSeconds
    if let previous = leaseFile.seconds {
      // A lease file without records means that the database was deleted.
      if history.leaseSeconds == nil { history.isLost = true }
      history.leaseSeconds = max(previous, history.leaseSeconds ?? 0)
    }
    self.history = history
    var located = logger
    located[metadataKey: "path"] = "\(path)"
    writes = RecoveryWriteLog(
      location: "state_dir", remedy: "check free space and I/O errors", hasFailed: database == nil,
      logger: located)
    state.withLock { state in
      state.database = database
      state.isStale = database == nil
      state.storedLease = storedLease
    }
    // A longer lease of the previous run applies until all of its state has expired.
    setLease(max(leaseSeconds, history.leaseSeconds ?? 0))
  }

  // MARK: Opening

  /// Whether the database has a later schema. It blocks, and changes nothing.
  static func isTooNew(stateDirectory: String) -> Bool {
    // Bytes 60 to 63 hold user_version. A change appears there only after a WAL checkpoint.
    let header = FileHandle(forReadingAtPath: stateDirectory + "/" + fileName)
      .flatMap { try? $0.read(upToCount: 64) }
    guard let header, header.count == 64, header.starts(with: "SQLite format 3".utf8) else {
      return false
    }
    return header[60...].reduce(0) { $0 << 8 | Int($1) } > schemaVersion
  }

  private typealias Opened = (database: DatabaseQueue, history: ReclaimHistory)

  /// Opens the database, falling back to exclusive mode. Shared mode needs an additional file,
  /// which cannot be created on a full disk. Exclusive mode is safe, because the state directory is
  /// locked.
  private static func open(_ path: String, reservedBytes: Int) throws -> Opened {
    let opened: Opened
    do {
      opened = try open(path, reservedBytes: reservedBytes, isAlone: false)
    } catch  where !isCorruption(error) {
      opened = try open(path, reservedBytes: reservedBytes, isAlone: true)
    }
    // If this fails, records are refused as soon as the disk is full.
    if reservedBytes > 0 { try? reserveCapacity(reservedBytes, in: opened.database) }
    return opened
  }

  private static func open(_ path: String, reservedBytes: Int, isAlone: Bool) throws -> Opened {
    var status = stat()
    let isThere = stat(path, &status) == 0
    // SQLite treats an empty file as a new database, but ours is empty only if it was truncated.
    if isThere, status.st_mode & S_IFMT == S_IFREG, status.st_size == 0 {
      throw Corruption.integrity("empty")
    }
    do {
      return try openOrCreate(path, reservedBytes: reservedBytes, isAlone: isAlone)
    } catch {
      // Remove a partly created database.
      if !isThere { for suffix in ["", "-wal", "-shm"] { unlink(path + suffix) } }
      throw error
    }
  }

  private static func openOrCreate(
    _ path: String, reservedBytes: Int, isAlone: Bool
  ) throws -> Opened {
    var configuration = Configuration()
    configuration.label = "recovery"
    configuration.prepareDatabase { db in
      if isAlone { try db.execute(sql: "PRAGMA locking_mode = EXCLUSIVE") }
      try db.execute(sql: "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")
      if reservedBytes > 0 {
        // By default SQLite deletes the log when it closes, which would give up its reserved space.
        var persist: CInt = 1
        sqlite3_file_control(db.sqliteConnection, nil, SQLITE_FCNTL_PERSIST_WAL, &persist)
        // Checkpoint before the log outgrows its reserved space.
        try db.execute(sql: "PRAGMA wal_autocheckpoint = \(max(1, reservedBytes / pageBytes / 2))")
      }
    }
    DirectoryStateStore.makePrivate(database: path)
    let database = try DatabaseQueue(path: path, configuration: configuration)
    let history = try database.write { db -> ReclaimHistory in
      let version = try Int.fetchOne(db, sql: "PRAGMA user_version") ?? 0
      switch version {
      case 0:
        try create(db)
        // If a corrupt database was moved aside and not replaced, its records are lost.
        return ReclaimHistory(isLost: access(path + ".damaged", F_OK) == 0)
      case schemaVersion: return try read(db)
      default: throw Corruption.version(version)
      }
    }
    if history.leaseSeconds == nil {
      // Checkpoint, so that the main file no longer looks like a new database.
      try database.writeWithoutTransaction { _ = try $0.checkpoint(.truncate) }
    }
    return (database, history)
  }

  /// Reserves space by leaving free pages in the database and a log of the same size, which SQLite
  /// reuses first.
  private static func reserveCapacity(_ bytes: Int, in database: DatabaseQueue) throws {
    // Start at the beginning of the log. Appending to the previous run's log could use up its space
    // on a full disk and leave none for a checkpoint.
    try database.writeWithoutTransaction { _ = try $0.checkpoint(.restart) }
    try database.write { db in
      try db.execute(sql: "DROP TABLE IF EXISTS room; CREATE TABLE room (bytes BLOB)")
      try db.execute(sql: "INSERT INTO room VALUES (zeroblob(?))", arguments: [bytes])
    }
    try database.write { try $0.execute(sql: "DROP TABLE room") }
    try database.writeWithoutTransaction { _ = try $0.checkpoint(.restart) }
  }

  private static func create(_ db: Database) throws {
    try db.execute(
      sql: """
        CREATE TABLE client (
          owner BLOB NOT NULL, uid INTEGER NOT NULL, excludesReaders INTEGER NOT NULL,
          revoked INTEGER NOT NULL, digest BLOB NOT NULL, privileged INTEGER NOT NULL,
          PRIMARY KEY (owner, uid)
        ) WITHOUT ROWID;
        CREATE TABLE server (
          id INTEGER PRIMARY KEY CHECK (id = 1), lease INTEGER NOT NULL, clients INTEGER NOT NULL,
          seen INTEGER NOT NULL
        );
        INSERT INTO server VALUES (1, 0, 0, 0);
        PRAGMA user_version = \(schemaVersion);
        """)
  }

  // MARK: Reading

  private static func read(_ db: Database) throws -> ReclaimHistory {
    let verdict = try String.fetchOne(db, sql: "PRAGMA quick_check(1)") ?? ""
    guard verdict == "ok" else { throw Corruption.integrity(verdict) }
    guard let server = try Row.fetchOne(db, sql: "SELECT lease, clients, seen FROM server"),
      let lease = UInt32(exactly: server[0] as Int64)
    else { throw Corruption.integrity("missing server row") }
    let stated: Int = server[1]
    let seen: Int64 = server[2]
    var records: [ReclaimRecord] = []
    let rows = try Row.fetchCursor(
      db, sql: "SELECT owner, uid, excludesReaders, revoked, digest, privileged FROM client")
    while let row = try rows.next() {
      guard records.count < recordLimit else {
        throw Corruption.count(records.count, stated: stated)
      }
      records.append(try record(row))
    }
    guard records.count == stated else { throw Corruption.count(records.count, stated: stated) }
    return ReclaimHistory(
      records: records, leaseSeconds: lease == 0 ? nil : lease,
      seenChanges: UInt64(bitPattern: seen))
  }

  private static func record(_ row: Row) throws -> ReclaimRecord {
    guard let owner = Data.fromDatabaseValue(row[0]), let uid = Int64.fromDatabaseValue(row[1]),
      let exclusion = Int.fromDatabaseValue(row[2]), (0..<8).contains(exclusion),
      let isRevoked = Bool.fromDatabaseValue(row[3]),
      let isPrivileged = Bool.fromDatabaseValue(row[5]),
      let stated = Data.fromDatabaseValue(row[4]), owner.count <= NFS4.OPAQUE_LIMIT
    else { throw Corruption.digest }
    var record = ReclaimRecord(
      key: ReclaimKey(ownerid: Array(owner), uid: uid < 0 ? nil : UInt32(exactly: uid)),
      excludes: exclusions[exclusion % 4],
      isRevoked: isRevoked, isPrivileged: isPrivileged)
    record.isPeer = exclusion >= 4
    guard digest(record) == stated else { throw Corruption.digest }
    return record
  }

  /// The meaning of each value of the column `excludesReaders`. A peer's value is higher by 4.
  private static let exclusions: [ReclaimRecord.Exclusion] = [
    .nothing, .opens, .caching, .firstWrite,
  ]

  private static func exclusion(_ record: ReclaimRecord) -> UInt8 {
    UInt8(exclusions.firstIndex(of: record.excludes) ?? 1) + (record.isPeer ? 4 : 0)
  }

  private static func digest(_ record: ReclaimRecord) -> Data {
    var hash = SHA256()
    hash.update(data: Data("p2pnfs reclaim record, 1".utf8))
    hash.update(data: record.key.ownerid)
    var rest = Int64(record.key.uid.map(Int64.init) ?? -1).littleEndianBytes
    rest.append(exclusion(record))
    rest.append(record.isRevoked ? 1 : 0)
    if !record.isPrivileged { rest.append(0) }
    hash.update(data: rest)
    return Data(hash.finalize().prefix(digestBytes))
  }

  // MARK: Writing

  /// Stores how long state granted by this run or the previous one may remain valid.
  package func setLease(_ seconds: UInt32) {
    if leaseFile.seconds != seconds { leaseFile.write(seconds) }
    let isStored = state.withLock { state in
      state.lease = seconds
      return state.storedLease == seconds
    }
    // If this fails, the next commit stores the value.
    if !isStored { _ = commit([]) }
  }

  /// Writes changes to stable storage atomically.
  /// - Returns: false if the write failed.
  package func commit(_ changes: [ReclaimChange]) -> Bool {
    let (lease, isStale) = state.withLock { ($0.lease, $0.isStale && !changes.isEmpty) }
    return perform { database in
      try database.write { db in
        if isStale { try db.execute(sql: "DELETE FROM client; UPDATE server SET seen = 0") }
        let put = try db.cachedStatement(
          sql: "INSERT OR REPLACE INTO client VALUES (?, ?, ?, ?, ?, ?)")
        let remove = try db.cachedStatement(
          sql: "DELETE FROM client WHERE owner = ? AND uid = ?")
        for change in changes {
          switch change {
          case .put(let record):
            try put.execute(
              arguments: [
                Data(record.key.ownerid), Self.column(record.key.uid), Self.exclusion(record),
                record.isRevoked, Self.digest(record), record.isPrivileged,
              ])
          case .remove(let key):
            try remove.execute(arguments: [Data(key.ownerid), Self.column(key.uid)])
          }
        }
        try db.execute(
          sql: "UPDATE server SET lease = ?, clients = (SELECT count(*) FROM client)",
          arguments: [Int64(lease)])
      }
      state.withLock { state in
        state.storedLease = lease
        if isStale { state.isStale = false }
      }
    }
  }

  /// Records that all changes to delegated files up to this change attribute have been noticed.
  package func setSeenChanges(_ change: Changeid4) {
    // Do not vouch for the previous run's records, which this run could not read.
    if state.withLock({ $0.isStale }) { return }
    perform { database in
      try database.writeWithoutTransaction { db in
        try db.execute(sql: "PRAGMA synchronous = NORMAL")
        defer { try? db.execute(sql: "PRAGMA synchronous = FULL") }
        try db.execute(
          sql: "UPDATE server SET seen = ?", arguments: [Int64(bitPattern: change)])
      }
    }
  }

  private static func column(_ uid: UInt32?) -> Int64 { uid.map(Int64.init) ?? -1 }

  @discardableResult
  private func perform(_ body: (DatabaseQueue) throws -> Void) -> Bool {
    writes.perform { try body(try database()) }
  }

  /// Returns the database, trying to open it if that has failed so far.
  private func database() throws -> DatabaseQueue {
    try state.withLock { state in
      if let database = state.database { return database }
      let database: DatabaseQueue
      do {
        database = try Self.open(path, reservedBytes: reservedBytes).database
      } catch  where Self.isCorruption(error) {
        Self.moveAside(path, error, logger)
        database = try Self.open(path, reservedBytes: reservedBytes).database
      }
      state.database = database
      return database
    }
  }

  // MARK: Corruption

  private static func isCorruption(_ error: any Error) -> Bool {
    if error is Corruption { return true }
    guard let error = error as? DatabaseError else { return false }
    switch error.resultCode {
    // SQLITE_ERROR means a foreign schema, and SQLITE_MISMATCH a value of the wrong type.
    case .SQLITE_CORRUPT, .SQLITE_NOTADB, .SQLITE_ERROR, .SQLITE_MISMATCH: return true
    default: return false
    }
  }

  /// Renames a corrupt database, keeping the most recent one for diagnosis.
  private static func moveAside(_ path: String, _ error: any Error, _ logger: Logger) {
    for suffix in ["", "-wal", "-shm"] {
      let (from, to) = (path + suffix, path + ".damaged" + suffix)
      unlink(to)
      if rename(from, to) != 0, errno != ENOENT { unlink(from) }
    }
    logger.warning(
      """
      the client recovery records are corrupt and were moved aside: clients cannot reclaim their \
      state, so they reopen their files and lose their locks, and writes are blocked for one \
      lease period; check the disk
      """, metadata: ["path": "\(path).damaged", "error": "\(error)"])
  }
}

extension Int64 {
  fileprivate var littleEndianBytes: [UInt8] {
    withUnsafeBytes(of: littleEndian) { Array($0) }
  }
}
