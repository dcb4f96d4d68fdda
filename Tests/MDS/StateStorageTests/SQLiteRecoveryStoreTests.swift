import Foundation
import GRDB
import Glibc
import Logging
import NFSServer
import NFSSessions
import NFSState
import Synchronization
import TestSupport
import Testing

@testable import StateStorage

extension TemporaryDirectory {
  fileprivate var database: String { path + "/" + SQLiteRecoveryStore.fileName }

  fileprivate func files() throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: path).sorted()
  }
}

@Suite struct SQLiteRecoveryStoreTests {
  private let directory = TemporaryDirectory()
  private let warnings = Warnings()

  private func open(leaseSeconds: UInt32 = 90, reservedBytes: Int = 0) -> SQLiteRecoveryStore {
    SQLiteRecoveryStore(
      stateDirectory: directory.path, leaseSeconds: leaseSeconds, reservedBytes: reservedBytes,
      logger: warnings.logger)
  }

  private static let records: [ReclaimRecord] = (0..<40).map { (number: UInt32) in
    let uid: UInt32? = number == 3 ? nil : number
    let key = ReclaimKey(ownerid: Array("Linux NFSv4.2 client\(number)".utf8), uid: uid)
    return ReclaimRecord(
      key: key, excludes: number % 2 == 1 ? .nothing : number % 4 == 2 ? .caching : .opens,
      isRevoked: number % 5 == 0,
      isPrivileged: number % 3 == 0)
  }

  /// Writes all records and checkpoints them into the main database file.
  private func fill() throws {
    let store = open()
    #expect(store.commit(Self.records.map { .put($0) }))
    let database = try DatabaseQueue(path: directory.database)
    try database.writeWithoutTransaction { _ = try $0.checkpoint(.truncate) }
    try database.close()
  }

  @Test("a new state directory has no history")
  func fresh() throws {
    #expect(open().history == ReclaimHistory())
    #expect(warnings.count == 0)
  }

  @Test("the next run sees the stored records and not the removed ones")
  func roundTrip() throws {
    let store = open(leaseSeconds: 45)
    #expect(store.commit(Self.records.map { .put($0) }))
    var changed = Self.records[1]
    changed.excludes = .opens
    changed.isRevoked = true
    #expect(store.commit([.remove(Self.records[0].key), .put(changed)]))
    #expect(store.commit([.remove(ReclaimKey(ownerid: [1, 2, 3], uid: 0))]))
    store.setSeenChanges(0x1234_5678_9abc_def0)

    let history = open().history
    #expect(Set(history.records) == Set(Self.records[2...]).union([changed]))
    #expect(history.leaseSeconds == 45)
    #expect(history.seenChanges == 0x1234_5678_9abc_def0)
    #expect(!history.isLost)
    #expect(warnings.count == 0)
  }

  @Test("a previous run's longer lease applies until it is explicitly replaced")
  func lease() throws {
    _ = open(leaseSeconds: 300)
    let second = open(leaseSeconds: 30)
    #expect(second.history.leaseSeconds == 300)
    #expect(open(leaseSeconds: 30).history.leaseSeconds == 300)
    second.setLease(30)
    #expect(open(leaseSeconds: 30).history.leaseSeconds == 30)
  }

  @Test("the longer lease also applies if the records are lost")
  func leaseAlone() throws {
    _ = open(leaseSeconds: 300)
    for suffix in ["", "-wal", "-shm"] { unlink(directory.database + suffix) }
    let second = open(leaseSeconds: 30)
    #expect(second.history == ReclaimHistory(leaseSeconds: 300, isLost: true))
    second.setLease(30)
    #expect(open(leaseSeconds: 30).history == ReclaimHistory(leaseSeconds: 30))
  }

  @Test("a copy of the files at any moment contains every committed record")
  func killed() throws {
    let store = open()
    for (index, record) in Self.records.enumerated() {
      #expect(store.commit([.put(record)]))
      let copy = TemporaryDirectory()
      for suffix in ["", "-wal"] where access(directory.database + suffix, F_OK) == 0 {
        try FileManager.default.copyItem(
          atPath: directory.database + suffix, toPath: copy.database + suffix)
      }
      let history = SQLiteRecoveryStore(
        stateDirectory: copy.path, leaseSeconds: 90, logger: warnings.logger
      ).history
      #expect(Set(history.records) == Set(Self.records[...index]))
    }
    #expect(warnings.count == 0)
  }

  /// Checks that a corrupted database yields either the original records, or none and a warning.
  private func check(_ what: Comment) throws {
    let before = warnings.count
    let store = open()
    if store.history.isLost {
      #expect(store.history.records.isEmpty, what)
      #expect(warnings.count == before + 1, what)
      // The store continues with a new database.
      #expect(store.commit([.put(Self.records[0])]), what)
      #expect(open().history.records == [Self.records[0]], what)
    } else {
      #expect(Set(store.history.records) == Set(Self.records), what)
      #expect(warnings.count == before, what)
    }
  }

  @Test("a truncated database is moved aside with a warning and replaced by a new one")
  func truncated() throws {
    try fill()
    let whole = try Data(contentsOf: URL(filePath: directory.database))
    for length in stride(from: 0, to: whole.count, by: 1021) {
      for suffix in ["-wal", "-shm"] { unlink(directory.database + suffix) }
      try whole.prefix(length).write(to: URL(filePath: directory.database))
      try check("cut off at \(length)")
      #expect(try directory.files().contains(SQLiteRecoveryStore.fileName + ".damaged"))
    }
  }

  @Test("after a byte is corrupted, either all records are intact or none is trusted")
  func flipped() throws {
    try fill()
    let whole = try Data(contentsOf: URL(filePath: directory.database))
    var lost = 0
    for index in stride(from: 0, to: whole.count, by: 211) {
      for suffix in ["-wal", "-shm"] { unlink(directory.database + suffix) }
      var bytes = whole
      bytes[index] ^= 0x41
      try bytes.write(to: URL(filePath: directory.database))
      let before = warnings.count
      let store = open()
      if store.history.isLost {
        lost += 1
        #expect(store.history.records.isEmpty)
        #expect(warnings.count == before + 1)
      } else {
        #expect(Set(store.history.records) == Set(Self.records), "byte \(index)")
      }
    }
    #expect(lost > 0)
  }

  @Test(
    "a record that was changed or added externally counts as corruption",
    arguments: [
      "UPDATE client SET revoked = 0 WHERE revoked = 1",
      "UPDATE client SET uid = uid + 1000",
      "UPDATE client SET owner = CAST('x' AS BLOB) WHERE uid = 1",
      "DELETE FROM client WHERE uid = 1",
      "UPDATE server SET clients = 7",
      "UPDATE server SET lease = -1",
      "DELETE FROM server",
      "DROP TABLE client",
      "UPDATE client SET privileged = 0",
      "PRAGMA user_version = 3",
    ])
  func forged(_ sql: String) throws {
    try fill()
    do {
      let database = try DatabaseQueue(path: directory.database)
      try database.writeWithoutTransaction { try $0.execute(sql: sql) }
      try database.close()
    }
    #expect(open().history == ReclaimHistory(leaseSeconds: 90, isLost: true))
    #expect(warnings.count == 1)
  }

  @Test("a file that is not a database is moved aside")
  func garbage() throws {
    try Data(repeating: 0x5a, count: 10_000).write(to: URL(filePath: directory.database))
    #expect(open().history == ReclaimHistory(isLost: true))
    #expect(warnings.count == 1)
    #expect(open().history.isLost == false)
  }

  @Test("if the database cannot be opened, the server warns and runs without records")
  func unusable() throws {
    try FileManager.default.createDirectory(
      atPath: directory.database, withIntermediateDirectories: false)
    let store = open()
    #expect(store.history == ReclaimHistory(isLost: true))
    #expect(!store.commit([.put(Self.records[0])]))
    #expect(warnings.count == 1)
  }

  @Test("while the database is unwritable, commits fail and warn once; later they succeed")
  func failing() throws {
    let store = open()
    var configuration = Configuration()
    configuration.allowsUnsafeTransactions = true
    let blocker = try DatabaseQueue(path: directory.database, configuration: configuration)
    try blocker.inDatabase { try $0.execute(sql: "BEGIN IMMEDIATE") }
    #expect(!store.commit([.put(Self.records[0])]))
    #expect(!store.commit([.put(Self.records[0])]))
    #expect(warnings.count == 1)
    try blocker.inDatabase { try $0.execute(sql: "COMMIT") }
    #expect(store.commit([.put(Self.records[0])]))
    #expect(open().history.records == [Self.records[0]])
  }

  @Test("the database is opened once that becomes possible, and its unread records are dropped")
  func late() throws {
    try fill()
    let aside = directory.path + "/aside"
    #expect(rename(directory.database, aside) == 0)
    #expect(mkdir(directory.database, 0o700) == 0)
    let store = open()
    #expect(store.history == ReclaimHistory(leaseSeconds: 90, isLost: true))
    #expect(!store.commit([.put(Self.records[0])]))

    #expect(rmdir(directory.database) == 0)
    #expect(rename(aside, directory.database) == 0)
    // Storing this would wrongly vouch for the changes that the previous run had seen.
    store.setSeenChanges(5)
    #expect(store.commit([.put(Self.records[0])]))
    let history = open().history
    #expect(history.records == [Self.records[0]])
    #expect(history.seenChanges == 0)
    #expect(warnings.count == 1)
  }

  @Test("a database that was moved aside and not replaced counts as lost, not as new")
  func movedAside() throws {
    try Data([1]).write(to: URL(filePath: directory.database + ".damaged"))
    #expect(open().history.isLost)
    #expect(!open().history.isLost)
  }

  @Test("disk space for records is preallocated")
  func room() throws {
    let store = open(reservedBytes: 64 << 10)
    func sizes() throws -> [Int] {
      try ["", "-wal"].map { try Data(contentsOf: URL(filePath: directory.database + $0)).count }
    }
    let before = try sizes()
    #expect(before.allSatisfy { $0 >= 64 << 10 })
    for record in Self.records { #expect(store.commit([.put(record)])) }
    #expect(try sizes() == before)
  }

  @Test("closing and reopening the store neither releases its reserved space nor needs more")
  func reservationSurvivesRestart() throws {
    func logBytes() throws -> Int {
      try Data(contentsOf: URL(filePath: directory.database + "-wal")).count
    }
    var reserved = 0
    for record in Self.records {
      #expect(open(reservedBytes: 64 << 10).commit([.put(record)]))
      if reserved == 0 { reserved = try logBytes() }
      #expect(try logBytes() == reserved)
    }
    #expect(reserved >= 64 << 10)
  }
}
