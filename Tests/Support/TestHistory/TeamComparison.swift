/// The database of groups in a ``TeamHistory``.
public protocol HistoryGroups {
  /// Replaces the members of the team.
  /// - Parameter members: indices of ``TeamHistory/users``.
  func setMembers(_ members: Set<Int>)
}

/// Repeats the actions of a ``TeamHistory`` in the mirror, and demands the same result wherever
/// plain NFS and the bounds of docs/reference/limits.md promise it.
final class TeamComparison {
  private typealias Action = TeamHistory.Action
  private typealias Program = TeamHistory.Program

  private final class File {
    /// What has changed on the server in this round, so that the nodes need not know it yet.
    var hasNewData = false
    var hasNewRights = false
    /// Whether a store on the server may have moved no timestamp. A client can then keep old pages.
    var wasMapped = false
    /// A busy host may need until then to notice the last change on the server.
    var deadline = ContinuousClock.now
    /// The same for a store that inotify has not reported, and that the MDS finds with its sweep.
    var sweepDeadline = ContinuousClock.now
  }

  private struct Open {
    let name: String
    let method: TeamHistory.Method
    let writes: Bool
    var lock = TeamHistory.Lock.none
    /// Whether no program has written the file since the lock was granted.
    var isLockCurrent = false
  }

  private final class Directory {
    var files: [String: File] = [:]
    var opens: [Program: Open] = [:]
    var log: [String] = []
    var hasFailed = false
  }

  private let report: (Int, String) -> Void
  private let bed: any HistoryTestBed
  private let groups: any HistoryGroups
  private let directories: [Directory]
  /// The time after which a change on the server is seen, and peers serve the new version.
  private let bound = Duration.seconds(3)
  /// When the last change on the server must have taken effect, by directory.
  private var changed: [Int: ContinuousClock.Instant] = [:]
  /// The same for the directories that have not been used in this round.
  private var settling: [Int: ContinuousClock.Instant] = [:]

  init(
    _ history: TeamHistory, on bed: any HistoryTestBed, groups: any HistoryGroups,
    report: @escaping (Int, String) -> Void
  ) {
    self.report = report
    self.bed = bed
    self.groups = groups
    directories = (0..<history.directoryCount).map { _ in Directory() }
  }

  func run(_ step: TeamHistory.Step) async throws {
    switch step {
    case .act(let action, let program):
      try await check(program.directory) { try await compare(action, by: program) }
    case .settle:
      settling = changed
      for directory in directories {
        directory.log.append("the changes settle")
        for file in directory.files.values {
          file.hasNewData = false
          file.hasNewRights = false
        }
      }
    case .regroup(let members):
      groups.setMembers(members)
      for directory in directories { directory.log.append("the team is \(members.sorted())") }
    }
  }

  /// Runs the last check of a directory, repeatedly while a change may still be unnoticed.
  func finish(_ directory: Int, with body: () async throws -> Void) async throws {
    let deadlines = directories[directory].files.values.flatMap { [$0.deadline, $0.sweepDeadline] }
    try await check(directory) {
      while deadlines.contains(where: { .now < $0 }) {
        do { return try await body() } catch is HistoryRun.Difference {}
        try await Task.sleep(for: .seconds(1))
      }
      try await body()
    }
  }

  /// Runs `body` unless the directory has shown a difference, and reports the one that it throws.
  private func check(_ directory: Int, _ body: () async throws -> Void) async throws {
    guard !directories[directory].hasFailed else { return }
    if let end = settling.removeValue(forKey: directory) { try await Task.sleep(until: end) }
    do {
      try await body()
    } catch {
      let text = (["\(error), after"] + directories[directory].log).joined(separator: "\n")
      guard error is HistoryRun.Difference else { throw HistoryRun.Difference(description: text) }
      directories[directory].hasFailed = true
      report(directory, text)
    }
  }

  private func perform(_ action: Action, by program: Program, inMirror: Bool = false) async throws
    -> String
  {
    let (tested, twin) = bed.clients[program.host]
    return try await (inMirror ? twin : tested).perform(
      .team(action, program: program.number), in: program.directory, as: program.user)
  }

  private func compare(_ action: Action, by program: Program) async throws {
    let directory = directories[program.directory]
    let open = directory.opens[program]
    guard let name = action.name ?? open?.name else { return }
    let file = directory.files[name] ?? File()
    directory.files[name] = file
    guard try await isPredictable(action, by: program, on: file, open) else { return }
    let expected = try await perform(action, by: program, inMirror: true)
    var isExact = true
    var mayRepeat = false
    switch action {
    case .open: mayRepeat = true
    case .look(_, let method, _):
      isExact = readsLatest(program, file, Open(name: name, method: method, writes: false))
      mayRepeat = true
    case .read:
      isExact = open.map { readsLatest(program, file, $0) } ?? true
      mayRepeat = open?.isLockCurrent == false
    default: break
    }
    let host = program.host == TeamHistory.server ? "the server" : "node \(program.host)"
    let text = "program \(program.number) of user \(program.user) on \(host): \(action)"
    var seen = try await perform(action, by: program)
    while seen != expected, isExact || ![seen, expected].allSatisfy({ $0.hasPrefix("records") }) {
      guard mayRepeat, .now < file.deadline else {
        throw HistoryRun.Difference(
          description:
            "in \(program.directory), \(text) gave \"\(seen)\" instead of \"\(expected)\"")
      }
      if seen == "done" { _ = try await perform(.close, by: program) }
      try await Task.sleep(for: .milliseconds(200))
      seen = try await perform(action, by: program)
    }
    directory.log.append("\(text): \(seen)")
    if seen == "done" { record(action, by: program, on: file, named: name) }
  }

  /// Whether an action does something, and plain NFS and a local file system agree on its success.
  private func isPredictable(_ action: Action, by program: Program, on file: File, _ open: Open?)
    async throws -> Bool
  {
    switch action {
    case .close: return true
    case .open where open != nil: return false
    case .lock(_, let kind) where kind == open?.lock: return false
    default: break
    }
    guard program.user != 0, program.host != TeamHistory.server else { return true }
    guard !file.hasNewRights else { return false }
    guard let open else { return true }
    // The kernel's server checks the current permissions for each call, also of an open file.
    let probe = Action.look(open.name, .buffered, writes: open.writes)
    return try await perform(probe, by: program, inMirror: true) != "EACCES"
  }

  /// Whether a read must return what was last written.
  private func readsLatest(_ program: Program, _ file: File, _ open: Open) -> Bool {
    if program.host == TeamHistory.server { return true }
    if open.method == .direct {
      return open.isLockCurrent || !file.hasNewData && file.sweepDeadline < .now
    }
    if file.wasMapped { return false }
    // Linux keeps its pages while it has the file open for writing, until it is granted a lock.
    let isWritten = directories[program.directory].opens.contains {
      $0.host == program.host && $1.name == open.name && $1.writes
    }
    return open.isLockCurrent || !file.hasNewData && !isWritten
  }

  private func record(_ action: Action, by program: Program, on file: File, named name: String) {
    let directory = directories[program.directory]
    let isLocal = program.host == TeamHistory.server
    switch action {
    case .open(_, let method, let writes):
      directory.opens[program] = Open(name: name, method: method, writes: writes)
    case .close:
      guard directory.opens.removeValue(forKey: program)?.method == .mapped, isLocal else { break }
      // inotify reports this close, and a directory has only one program on the server.
      file.hasNewData = true
      file.sweepDeadline = .now
    case .lock(_, let kind):
      directory.opens[program]?.lock = kind
      directory.opens[program]?.isLockCurrent = kind != .none
    case .write:
      for (other, open) in directory.opens where open.name == name {
        directory.opens[other]?.isLockCurrent = false
      }
      guard isLocal else { break }
      file.hasNewData = true
      guard directory.opens[program]?.method != .buffered else { break }
      file.wasMapped = true
      file.sweepDeadline = .now + .seconds(45)
    case .chmod, .chgrp, .setfacl: if isLocal { file.hasNewRights = true }
    case .create, .look, .read: break
    }
    guard isLocal else { return }
    changed[program.directory] = .now + bound
    file.deadline = .now + bound + .seconds(10)
  }
}

extension TeamHistory.Action {
  /// Nil for an action on the open file.
  fileprivate var name: String? {
    switch self {
    case .create(let name, _), .chmod(let name, _), .chgrp(let name, _), .setfacl(let name, _, _),
      .look(let name, _, _), .open(let name, _, _):
      name
    case .read, .close, .write, .lock: nil
    }
  }
}
