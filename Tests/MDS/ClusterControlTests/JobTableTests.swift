import AdminAPI
import Support
import Testing

@testable import ClusterControl

@Suite struct JobTableTests {
  private static let files = (0..<1250).map { JobFile(handle: "\($0)", change: 1, size: 10) }

  /// Returns a table with one job for peers 1 and 2.
  private func book(
    _ action: JobAction = .warm, files: [JobFile] = files
  ) throws -> JobTable {
    var book = JobTable()
    try book.add(id: "x", action, paths: ["/a"], files: files, to: [1, 2], now: .zero)
    return book
  }

  private func document(_ book: JobTable, silent: Set<MemberID> = []) throws -> JobDocument {
    try #require(
      book.documents(now: .seconds(5)) {
        ("peer\($0.rawValue)", "\($0.rawValue)", silent.contains($0))
      }.first)
  }

  private func progress(
    known: Int, done: Int, _ state: JobProgress.State = .running
  ) -> JobProgress {
    var progress = JobProgress(id: "x")
    progress.filesKnown = known
    progress.filesDone = done
    progress.state = state
    progress.bytesDone = 10 * done
    return progress
  }

  @Test("files are sent to a peer in batches as it makes progress")
  func parts() throws {
    var book = try book()
    let first = try #require(book.reported([], by: 1).first)
    #expect(first.files.count == 500)
    #expect(first.fileCount == 1250)
    #expect(first.totalBytes == 12_500)
    let second = try #require(book.reported([progress(known: 500, done: 1)], by: 1).first)
    #expect(second.firstFile == 500)
    #expect(second.files.first?.handle == "500")
    let last = try #require(book.reported([progress(known: 1000, done: 750)], by: 1).first)
    #expect(last.files.count == 250)
    #expect(book.reported([progress(known: 1250, done: 1249)], by: 1).isEmpty)
  }

  @Test("a peer with many files left is sent no more")
  func backlog() throws {
    var book = try book(files: Self.files + Self.files)
    #expect(book.reported([progress(known: 2000, done: 0)], by: 1).isEmpty)
    #expect(book.reported([progress(known: 2000, done: 1)], by: 1).first?.firstFile == 2000)
  }

  @Test("a job is not sent to a peer that it does not target")
  func others() throws {
    var book = try book()
    #expect(book.reported([], by: 3).isEmpty)
  }

  @Test("a restarted peer is sent an unfinished job again from the beginning")
  func restart() throws {
    var book = try book()
    _ = book.reported([progress(known: 1250, done: 1000)], by: 1)
    #expect(book.reported([], by: 1).first?.firstFile == 0)
    _ = book.reported([progress(known: 1250, done: 1250, .done)], by: 1)
    #expect(book.reported([], by: 1).isEmpty)
  }

  @Test("a job ends when all peers finish or are lost, and is complete if all succeed")
  func end() throws {
    var book = try book()
    #expect(try document(book).peers.map(\.state) == ["waiting", "waiting"])
    _ = book.reported([progress(known: 250, done: 250, .done)], by: 1)
    #expect(try !document(book).hasEnded)
    #expect(try document(book, silent: [2]).peers.map(\.state) == ["done", "unresponsive"])
    _ = book.reported([progress(known: 100, done: 5)], by: 2)
    #expect(try document(book, silent: [2]).peers.map(\.state) == ["done", "lost"])
    #expect(try document(book, silent: [2]).hasEnded)
    #expect(try !document(book, silent: [2]).isComplete)
    _ = book.reported([progress(known: 250, done: 250, .done)], by: 2)
    #expect(try document(book, silent: [2]).isComplete)
  }

  @Test("a returning peer runs its missed jobs one at a time, before newer ones")
  func missed() throws {
    var book = JobTable()
    for id in ["x", "y"] {
      try book.add(
        id: id, .evict, files: Self.files, to: [1], now: .zero, peer: { _ in ("", "", true) })
    }
    try book.add(id: "drain", .drain, to: [1], now: .zero)
    try book.add(id: "z", .warm, files: Self.files, to: [1], now: .zero)
    #expect(book.reported([], by: 1).map(\.id) == ["x", "drain"])
    var done = progress(known: 1250, done: 1250, .done)
    #expect(book.reported([done], by: 1).map(\.id) == ["y", "drain"])
    done.id = "y"
    #expect(book.reported([done], by: 1).map(\.id) == ["drain", "z"])
  }

  @Test("a new member at the address of a departed one inherits its unfinished jobs")
  func successor() throws {
    var book = JobTable()
    try book.add(
      id: "x", .drain, to: [1, 2, 3], now: .zero,
      peer: { ("peer\($0.rawValue)", "\($0.rawValue)", false) })
    _ = book.reported([progress(known: 0, done: 0, .done)], by: 1)
    book.handOver(isGone: { $0 < 3 }, reporting: ["1": 7, "2": 8])
    #expect(book.reported([], by: 7).isEmpty && book.reported([], by: 2).isEmpty)
    #expect(book.reported([], by: 8).map(\.id) == ["x"])
    let peers = book.documents(now: .zero) { _ in nil }.first?.peers
    #expect(peers?.map(\.name) == ["peer1", "peer2", "peer3"])
    #expect(peers?.map(\.state) == ["done", "unresponsive", "unresponsive"])
  }

  @Test("a cancelled job stops on running peers and is never sent to the others")
  func cancelling() throws {
    var book = try book()
    _ = book.reported([progress(known: 100, done: 5)], by: 1)
    #expect(book.cancel("x") == true)
    #expect(book.reported([], by: 2).isEmpty)
    #expect(book.reported([progress(known: 100, done: 6)], by: 1).first?.isCancelled == true)
    _ = book.reported([progress(known: 100, done: 6, .cancelled)], by: 1)
    #expect(try document(book).hasEnded)
    #expect(book.cancel("x") == false)
    #expect(book.cancel("y") == false)
  }

  @Test("a job without files is sent once")
  func switches() throws {
    var book = try book(.drain, files: [])
    #expect(book.reported([], by: 1).first?.action == .drain)
    #expect(book.reported([progress(known: 0, done: 0, .done)], by: 1).isEmpty)
  }

  @Test("a full table evicts a finished job, or else rejects the new one")
  func limit() throws {
    var book = try book(.drain, files: [])
    for number in 1..<JobTable.jobLimit {
      try book.add(id: "\(number)", .drain, to: [1], now: .zero)
    }
    #expect(throws: JobTable.Refusal.tooManyJobs) {
      try book.add(id: "new", .drain, to: [1], now: .zero)
    }
    // A job that waits for a live peer is kept; one that waits only for dead peers is evicted.
    var same = book
    #expect(throws: JobTable.Refusal.tooManyJobs) {
      try same.add(id: "new", .drain, to: [1], now: .zero, peer: { ("", "", $0 == 2) })
    }
    try same.add(id: "new", .drain, to: [2], now: .zero, peer: { ("", "", $0 == 1) })
    _ = book.reported([progress(known: 0, done: 0, .done)], by: 1)
    _ = book.reported([progress(known: 0, done: 0, .done)], by: 2)
    try book.add(id: "new", .drain, to: [1], now: .zero)
    let names = book.documents(now: .zero) { _ in ("", "", false) }.map(\.id)
    #expect(names.first == "new")
    #expect(!names.contains("x"))
  }

  @Test("a job with no peers is rejected")
  func refusals() throws {
    var book = JobTable()
    #expect(throws: JobTable.Refusal.nobody) {
      try book.add(id: "x", .drain, to: [], now: .zero)
    }
  }

  @Test("the largest reply to a report fits in 64 KiB")
  func size() throws {
    let handle = String(repeating: "A", count: 172)
    let files = (0..<200).map { _ in JobFile(handle: handle, change: .max, size: .max) }
    var book = try book(files: files)
    let answer = ReportReply(intervalSeconds: 2, jobs: book.reported([], by: 1))
    #expect(try answer.json().count < 65_536)
    #expect(try ReportReply(json: answer.json()) == answer)
  }
}

extension JobTable {
  /// Issues a job, and gives it its files.
  mutating func add(
    id: String, _ action: JobAction, paths: [String] = [], files: [JobFile] = [],
    to peers: [MemberID], now: Instant, peer: (MemberID) -> Known? = { _ in ("?", "?", false) }
  ) throws(Refusal) {
    try issue(id: id, action, paths: paths, to: peers, now: now, peer: peer)
    finishListing(id, files: files, skipped: nil)
  }
}
