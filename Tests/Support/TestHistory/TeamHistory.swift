import Support

/// A random history in which three users share files, on two nodes and on the server.
///
/// Each directory has two files and a few programs with fixed habits. Few habits in each directory
/// give long interactions a better chance than all habits everywhere (Groce et al., "Swarm
/// Testing"). The directories advance in rounds, so that one wait serves all their changes.
public struct TeamHistory {
  /// How a program uses its file.
  public enum Method: Sendable {
    case buffered
    /// With O_DIRECT, unless it runs on the server.
    case direct
    /// It writes through a shared mapping, and loads each page before it stores to it.
    case mapped
    /// Like `mapped`, but it has closed its descriptor, and so only writes.
    case detached
  }

  /// The kind of a byte-range lock.
  public enum Lock: Sendable { case none, shared, exclusive }

  /// What a program does. The result is "done", an error's name, or "records" and their values.
  public enum Action: Hashable, Sendable, CustomStringConvertible {
    case create(String, byteCount: Int)
    case chmod(String, mode: Int)
    case chgrp(String, gid: UInt32)
    /// Gives rights, as octal digits, to the file's group and to the visitor.
    case setfacl(String, group: Int, visitor: Int)
    /// Opens a file, reads all records and closes it.
    case look(String, Method, writes: Bool)
    case open(String, Method, writes: Bool)
    case read, close
    /// A program on a node always flushes.
    case write(record: Int, value: Int, flushes: Bool)
    /// Does not wait.
    case lock(record: Int, Lock)

    /// The verb and its arguments, separated by spaces.
    public var description: String {
      switch self {
      case .create(let name, let byteCount): "create \(name) \(byteCount)"
      case .chmod(let name, let mode): "chmod \(name) \(String(mode, radix: 8))"
      case .chgrp(let name, let gid): "chgrp \(name) \(gid)"
      case .setfacl(let name, let group, let visitor): "setfacl \(name) \(group) \(visitor)"
      case .look(let name, let method, let writes): "look \(name) \(method) \(writes ? "rw" : "r")"
      case .open(let name, let method, let writes): "open \(name) \(method) \(writes ? "rw" : "r")"
      case .read: "read"
      case .close: "close"
      case .write(let record, let value, let flushes):
        "write \(record) \(value) \(flushes ? "flush" : "dirty")"
      case .lock(let record, let kind): "lock \(record) \(kind)"
      }
    }
  }

  /// A process, which has at most one file open. Those with the number 0 keep none.
  struct Program: Hashable {
    let directory: Int
    var number = 0
    /// A node, or ``TeamHistory/server``.
    let host: Int
    var user = 0
  }

  enum Step {
    case act(Action, Program)
    /// Waits until all changes on the server must have taken effect.
    case settle
    /// Replaces the members of the team.
    case regroup(Set<Int>)
  }

  private struct Habit {
    let program: Program
    let name: String
    let method: Method
    let opensForWriting: Bool
    let writes: Bool
    let flushes: Bool
    let record: Int
    let lock: Lock
    let keepsLock: Bool
    /// The program exits after one of this many turns, on average.
    let lifetime: Int
  }

  /// The owner of all files, a colleague with the same group, and a visitor.
  public static let users: [(uid: UInt32, gid: UInt32)] = [
    (4202, 4200), (4321, 4200), (4322, 4322),
  ]
  /// A supplementary group. The owner stays in it, while one user leaves and the other joins.
  public static let team: UInt32 = 4300
  /// The number of pages, spread over each file, that programs use.
  public static let recordCount = 3
  static let server = 2
  private static let names = ["a", "b"]
  private static let roundCount = 4

  let directoryCount: Int
  private(set) var steps: [Step] = []
  private var random: SplitMix64
  private var writeCounts: [Int: Int] = [:]
  /// The directories that are used like a database: large files, locks, and only O_DIRECT. No node
  /// gets a delegation there, whose lease would tell the MDS of a writer on the server.
  private var databases: Set<Int> = []

  public init(seed: UInt64, directoryCount: Int) {
    self.directoryCount = directoryCount
    random = SplitMix64(seed: seed)
    let directories = 0..<directoryCount
    let leaver = pick(1, 2)
    steps = [.regroup([0, leaver])]
    databases = Set(directories.filter { _ in pick(false, false, false, true) })
    let habits = directories.map { application(in: $0) }
    let hasACLs = directories.map { _ in pick(false, false, true) }
    for directory in directories { create(directory, hasACLs: hasACLs[directory]) }
    for round in 1...Self.roundCount {
      steps.append(.settle)
      for directory in directories {
        steps += survey(directory)
        // In order, the nodes use their peers before the server's program makes the file too new.
        var turns = (0..<pick(1, 5, 5, 8)).map { $0 % habits[directory].count }
        if round > 1, pick(false, true) { turns.shuffle(using: &random) }
        for turn in turns {
          takeTurn(habits[directory][turn])
          guard Int.random(in: 0..<16, using: &random) == 0 else { continue }
          changeRights(in: directory, hasACLs: hasACLs[directory])
        }
        // A new ctime would hide a write that went unnoticed, so not every round ends like this.
        if pick(false, true) { changeRights(in: directory, hasACLs: hasACLs[directory]) }
      }
      guard round == Self.roundCount - 1 else { continue }
      // A running program keeps its groups.
      steps += habits.joined().filter { $0.program.user != 0 }.map { .act(.close, $0.program) }
      let attempts = directories.flatMap { directory in
        let look = Action.look(pick("a", "b"), .buffered, writes: pick(false, true))
        return [1, 2].map { Step.act(look, Program(directory: directory, host: 0, user: $0)) }
      }
      steps += attempts + [.regroup([0, 3 - leaver])] + attempts
    }
    steps += habits.joined().map { .act(.close, $0.program) } + [.settle]
    // The writes have reached the server.
    for directory in directories {
      let program = Program(directory: directory, host: Self.server)
      steps += Self.names.map { .act(.look($0, .buffered, writes: false), program) }
    }
  }

  private mutating func pick<Element>(_ elements: Element...) -> Element {
    elements[Int.random(in: elements.indices, using: &random)]
  }

  private mutating func fileName() -> String {
    Int.random(in: 0..<10, using: &random) == 0 ? "b" : "a"
  }

  /// Returns the programs of one application, which agree on how to lock and on who writes.
  private mutating func application(in directory: Int) -> [Habit] {
    let (serverWrites, nodesWrite) = pick(
      (true, false), (true, false), (true, false), (true, true), (false, true), (false, true))
    let isDatabase = databases.contains(directory)
    let locks = isDatabase || pick(false, true, true, true, true)
    let keepsLocks = pick(false, nodesWrite, nodesWrite, nodesWrite, true)
    let users = pick([0, 1], [0, 1], [0, 2], [0, 1, 2]).shuffled(using: &random)
    var places = users.map { (host: pick(0, 1), user: $0) }
    if serverWrites { places.append((Self.server, pick(0, 0, 1))) }
    return places.enumerated().map { index, place in
      let isLocal = place.host == Self.server
      let writes = isLocal || nodesWrite && pick(place.user == 0, true)
      let method: Method =
        isLocal
        ? pick(.buffered, .buffered, .mapped, .detached, .detached)
        : isDatabase ? .direct : pick(.buffered, .direct, writes ? .mapped : .direct)
      let lifetime =
        method == .detached ? pick(1, 6, 6) : isLocal ? pick(1, 1, 1, 6) : pick(3, 20, 20)
      return Habit(
        program: Program(
          directory: directory, number: index + 1, host: place.host, user: place.user),
        name: fileName(), method: method,
        opensForWriting: writes || isDatabase || pick(false, true, true), writes: writes,
        flushes: pick(false, false, true), record: pick(index, index, 0) % Self.recordCount,
        lock: !locks || method == .detached ? .none : writes ? .exclusive : .shared,
        keepsLock: keepsLocks, lifetime: lifetime)
    }
  }

  /// The files start with the same permissions, so a peer applies one decision to both.
  private mutating func create(_ directory: Int, hasACLs: Bool) {
    let gid = pick(Self.users[0].gid, Self.team)
    // Only public files get signed grants.
    let mode = pick(0o660, 0o664, 0o664)
    let visitor = pick(4, 6)
    let size = databases.contains(directory) ? 2 << 20 : pick(20_000, 300_000, 2 << 20)
    for (name, byteCount) in zip(Self.names, [size, 20_000]) {
      let actions: [Action] = [
        .create(name, byteCount: byteCount), .chgrp(name, gid: gid),
        hasACLs ? .setfacl(name, group: 6, visitor: visitor) : .chmod(name, mode: mode),
      ]
      steps += actions.map { .act($0, Program(directory: directory, host: Self.server)) }
    }
  }

  /// Each user reads both files on one node, the quiet one first.
  private mutating func survey(_ directory: Int) -> [Step] {
    let host = pick(0, 1)
    return Self.users.indices.flatMap { user in
      let method = databases.contains(directory) ? .direct : pick(Method.buffered, .direct)
      let program = Program(directory: directory, host: host, user: user)
      return Self.names.reversed().map {
        Step.act(.look($0, method, writes: false), program)
      }
    }
  }

  /// The comparison skips the open of a program that is already running.
  private mutating func takeTurn(_ habit: Habit) {
    var actions = [Action.open(habit.name, habit.method, writes: habit.opensForWriting)]
    // What a client obtains for a read under a lock ends with that lock.
    if habit.method == .direct, habit.lock != .none { actions.append(.read) }
    if habit.lock != .none { actions.append(.lock(record: habit.record, habit.lock)) }
    if habit.method != .detached { actions.append(.read) }
    if habit.writes {
      let value = writeCounts[habit.program.directory, default: 0] + 1
      writeCounts[habit.program.directory] = value
      actions.append(.write(record: habit.record, value: value, flushes: habit.flushes))
    }
    if !habit.keepsLock { actions.append(.lock(record: habit.record, .none)) }
    if Int.random(in: 0..<habit.lifetime, using: &random) == 0 { actions.append(.close) }
    steps += actions.map { .act($0, habit.program) }
  }

  private mutating func changeRights(in directory: Int, hasACLs: Bool) {
    let name = fileName()
    let mode = Action.chmod(name, mode: pick(0o600, 0o640, 0o644, 0o660, 0o664))
    let acl = Action.setfacl(name, group: pick(0, 4, 6), visitor: pick(0, 0, 4, 6))
    let usual = hasACLs ? acl : mode
    let action = pick(
      usual, usual, usual, usual, usual, usual, mode,
      .chgrp(name, gid: pick(Self.users[0].gid, Self.team)))
    let host = pick(0, 1, Self.server)
    steps.append(.act(action, Program(directory: directory, host: host)))
  }
}
