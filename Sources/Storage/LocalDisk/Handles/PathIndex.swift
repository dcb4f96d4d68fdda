import Exports
import Foundation
import GRDB
import Logging
import NFSv4
import Support
import Synchronization

/// A SQLite index from an object's identity to the parent directory and name where it was seen.
///
/// It resolves filehandles when the file system or the process cannot use kernel handles. Rows are
/// written before their handle is sent, with one transaction per directory listing. SQLite's
/// write-ahead log preserves them if the process is killed, and checkpoints make them durable.
/// There is one row of about 100 bytes for each known name of each object whose handle was ever
/// issued, until the object is found missing. The file is created with the first row. If the disk
/// is full, rows are kept in memory and written with the next successful write.
package final class PathIndex: Sendable {
  package struct Location: Hashable, Sendable {
    package var parent: FileIdentity
    package var name: [UInt8]

    package init(parent: FileIdentity, name: [UInt8]) {
      self.parent = parent
      self.name = name
    }
  }

  package struct Entry {
    package var identity: FileIdentity
    var location: Location

    package init(identity: FileIdentity, location: Location) {
      self.identity = identity
      self.location = location
    }
  }

  private struct Key: Hashable {
    var exportID: UInt32
    var identity: FileIdentity
  }

  private struct State {
    var database: DatabaseQueue?
    /// The last known location of up to `memoryLimit` objects.
    var known = BoundedCache<Key, Location>(capacity: PathIndex.memoryLimit)
    /// The rows that could not be written, for up to `memoryLimit` objects.
    var unwritten: [Key: Set<Location>] = [:]
    var pathsUntilPruning = 0
    var hasFailed = false
  }

  private static let memoryLimit = 65_536
  /// The maximum number of rows with whole paths. The oldest are removed.
  private static let pathLimit = 1 << 20
  private let path: String
  private let logger: Logger
  private let state = Mutex(State())

  /// - Parameter path: the path of the database file.
  package init(path: String, logger: Logger) {
    self.path = path
    DirectoryStateStore.restrict(database: path)
    self.logger = logger
  }

  /// Records the locations of objects. A failure is logged, and the affected handles do not survive
  /// a restart unless a later write succeeds.
  package func record(_ entries: [Entry], exportID: UInt32) {
    let news = state.withLock { state in
      var news: [Key: Set<Location>] = [:]
      for entry in entries {
        let key = Key(exportID: exportID, identity: entry.identity)
        if state.known.use(key) != entry.location { news[key, default: []].insert(entry.location) }
      }
      return news.isEmpty ? news : state.unwritten.merging(news) { $0.union($1) }
    }
    if news.isEmpty { return }
    let isWritten = perform { database in
      try database.write { db in
        let statement = try db.cachedStatement(
          sql: """
            INSERT OR REPLACE INTO name
              (export, mount, inode, seconds, nanoseconds,
               parentMount, parentInode, parentSeconds, parentNanoseconds, name, seen)
            VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
            """)
        let now = Date().timeIntervalSince1970.databaseValue
        for (key, locations) in news {
          let identity = Self.columns(key.exportID, key.identity)
          for location in locations {
            try statement.execute(
              arguments: StatementArguments(identity + Self.columns(location) + [now]))
          }
        }
      }
    }
    state.withLock { state in
      guard isWritten else {
        if state.unwritten.count + news.count <= Self.memoryLimit {
          state.unwritten.merge(news) { $0.union($1) }
        }
        return
      }
      if !state.unwritten.isEmpty { for key in news.keys { state.unwritten[key] = nil } }
      for (key, locations) in news { state.known[key] = locations.first }
    }
  }

  /// Whether any row has ever been written.
  var exists: Bool { access(path, F_OK) == 0 }

  /// Records the whole path of a directory with a kernel handle.
  package func record(path: [UInt8], ofHandle handle: [UInt8], exportID: UInt32) {
    let key = Self.identity(ofHandle: handle)
    record([Entry(identity: key, location: Location(parent: key, name: path))], exportID: exportID)
    let isDue = state.withLock { state in
      state.pathsUntilPruning = (state.pathsUntilPruning + Self.memoryLimit - 1) % Self.memoryLimit
      return state.pathsUntilPruning == 0
    }
    guard isDue else { return }
    perform { database in
      try database.write { db in
        try db.execute(
          sql: """
            DELETE FROM name WHERE nanoseconds = ?1 AND seen <
              (SELECT seen FROM name WHERE nanoseconds = ?1 ORDER BY seen DESC LIMIT 1 OFFSET ?2)
            """, arguments: [key.birthNanoseconds, Self.pathLimit])
      }
    }
  }

  /// Returns the paths recorded for a kernel handle, most recent first.
  func paths(ofHandle handle: [UInt8], exportID: UInt32) -> [[UInt8]] {
    locations(of: Self.identity(ofHandle: handle), exportID: exportID).map(\.name)
  }

  /// No object has such an identity, because its birth time is invalid.
  private static func identity(ofHandle handle: [UInt8]) -> FileIdentity {
    FileIdentity(mountID: 0, inode: stableHash(handle), birthSeconds: 0, birthNanoseconds: .max)
  }

  /// Returns the location where an object was last seen.
  func location(of identity: FileIdentity, exportID: UInt32) -> Location? {
    let key = Key(exportID: exportID, identity: identity)
    return state.withLock { $0.unwritten[key]?.first ?? $0.known[key] }
      ?? locations(of: identity, exportID: exportID).first
  }

  /// Returns all locations where an object was seen, most recent first.
  func locations(of identity: FileIdentity, exportID: UInt32) -> [Location] {
    let key = Key(exportID: exportID, identity: identity)
    var locations = state.withLock { state in
      state.unwritten[key].map(Array.init) ?? state.known[key].map { [$0] } ?? []
    }
    perform { database in
      let rows = try database.unsafeRead { db in
        try Row.fetchAll(
          db.cachedStatement(
            sql: """
              SELECT parentMount, parentInode, parentSeconds, parentNanoseconds, name FROM name
              WHERE export = ? AND mount = ? AND inode = ? AND seconds = ? AND nanoseconds = ?
              ORDER BY seen DESC
              """),
          arguments: StatementArguments(Self.columns(exportID, identity)))
      }
      for location in rows.map(Self.location) where !locations.contains(location) {
        locations.append(location)
      }
    }
    return locations
  }

  private static func location(_ row: Row) -> Location {
    let mount: UInt32 = row[0]
    let inode: Int64 = row[1]
    let name: Data = row[4]
    return Location(
      parent: FileIdentity(
        mountID: mount, inode: UInt64(bitPattern: inode), birthSeconds: row[2],
        birthNanoseconds: row[3]),
      name: Array(name))
  }

  /// Removes one outdated name of an object, or all of its names if `location` is nil.
  package func forget(_ identity: FileIdentity, at location: Location? = nil, exportID: UInt32) {
    let key = Key(exportID: exportID, identity: identity)
    state.withLock { state in
      if location == nil || state.known[key] == location { state.known[key] = nil }
      if let location { state.unwritten[key]?.remove(location) } else { state.unwritten[key] = nil }
    }
    let name = """
       AND parentMount = ? AND parentInode = ? AND parentSeconds = ? AND parentNanoseconds = ?
       AND name = ?
      """
    perform { database in
      try database.write { db in
        try db.cachedStatement(
          sql: """
            DELETE FROM name
            WHERE export = ? AND mount = ? AND inode = ? AND seconds = ? AND nanoseconds = ?
            """ + (location == nil ? "" : name)
        ).execute(
          arguments: StatementArguments(
            Self.columns(exportID, identity) + (location.map(Self.columns) ?? [])))
      }
    }
  }

  @discardableResult
  private func perform(_ body: (DatabaseQueue) throws -> Void) -> Bool {
    do {
      try body(try database())
      state.withLock { $0.hasFailed = false }
      return true
    } catch {
      let isFirst = state.withLock { state in
        defer { state.hasFailed = true }
        return !state.hasFailed
      }
      if isFirst {
        logger.warning(
          """
          cannot write the filehandle index, so new filehandles may be stale after a restart; \
          check state_dir for free space and I/O errors
          """, metadata: ["path": "\(path)", "error": "\(error)"])
      }
      return false
    }
  }

  private func database() throws -> DatabaseQueue {
    try state.withLock { state in
      if let database = state.database { return database }
      var configuration = Configuration()
      configuration.label = "filehandle-index"
      configuration.prepareDatabase { db in
        try db.execute(sql: "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")
      }
      DirectoryStateStore.makePrivate(database: path)
      let database = try DatabaseQueue(path: path, configuration: configuration)
      try database.write { db in
        try db.execute(
          sql: """
            CREATE TABLE IF NOT EXISTS name (
              export INTEGER NOT NULL, mount INTEGER NOT NULL, inode INTEGER NOT NULL,
              seconds INTEGER NOT NULL, nanoseconds INTEGER NOT NULL,
              parentMount INTEGER NOT NULL, parentInode INTEGER NOT NULL,
              parentSeconds INTEGER NOT NULL, parentNanoseconds INTEGER NOT NULL,
              name BLOB NOT NULL, seen REAL NOT NULL,
              PRIMARY KEY (
                export, mount, inode, seconds, nanoseconds,
                parentMount, parentInode, parentSeconds, parentNanoseconds, name)
            ) WITHOUT ROWID
            """)
      }
      state.database = database
      return database
    }
  }

  private static func columns(_ exportID: UInt32, _ identity: FileIdentity) -> [DatabaseValue] {
    [Int64(exportID).databaseValue] + columns(identity)
  }

  private static func columns(_ identity: FileIdentity) -> [DatabaseValue] {
    [
      Int64(identity.mountID).databaseValue,
      Int64(bitPattern: identity.inode).databaseValue,
      identity.birthSeconds.databaseValue,
      Int64(identity.birthNanoseconds).databaseValue,
    ]
  }

  private static func columns(_ location: Location) -> [DatabaseValue] {
    columns(location.parent) + [Data(location.name).databaseValue]
  }
}

extension PathIndex {
  package var tableSizes: [TableSize] {
    state.withLock { state -> [TableSize] in
      [
        TableSize("handle_index", state.known.count),
        TableSize("handle_index_unwritten", state.unwritten.count),
      ]
    }
  }
}
