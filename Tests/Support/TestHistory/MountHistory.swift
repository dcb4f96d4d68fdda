import CLinux
import Glibc
import Support

/// A random tree and a sequence of reads, changes and faults, determined by a seed.
public struct MountHistory {
  /// A change in one directory. It may fail, for example because its file does not exist.
  public enum Change: Hashable, Sendable {
    /// Creates a file, or overwrites its start in place.
    case write(String, byteCount: Int)
    /// Writes a file in the parent directory and renames it.
    case replace(String, byteCount: Int)
    case remove(String)
    case rename(String, to: String)
    case link(String, as: String)
    /// The empty name stands for the directory itself.
    case chmod(String, mode: UInt32)
    case touch(String)
    /// Gives a file or the directory to the group of the last user.
    case chgrp(String)
    /// Sets an ACL that gives rights only to the owner and the last user.
    case setfacl(String)
  }

  /// What a client does in one directory, where it keeps at most one file open.
  public enum Request: Hashable, Sendable {
    case list
    case stat(String)
    case execute(String)
    /// Opens a file, reads up to `byteCount` bytes and closes it.
    case head(String, byteCount: Int)
    /// The writer opens files for reading and writing, and takes write locks.
    case open(String)
    case read, fstat, close
    /// Reads the open file with the credential of a user who need not have opened it.
    case readAsAnother
    /// Takes a lock on the open file without waiting, or releases the one that it has.
    case toggleLock
    case change(Change)
    /// Only Linux clients do these, because they depend on the client's caches.
    case team(TeamHistory.Action, program: Int)
  }

  /// A failure that ends by itself. The history goes on meanwhile.
  public enum Fault {
    case restartMDS
    /// The MDS reloads a configuration in which the exports have changed.
    case reload
    case restartPeer(Int)
    case pauseMDS(Duration)
    case pausePeer(Int, Duration)
    /// Separates a peer from the MDS.
    case partition(Int, Duration)
  }

  /// The configuration of the cluster.
  public enum Variant: CaseIterable, Sendable {
    case readOnly
    /// The peers serve private files too, and clients may write through them.
    case writable
    /// Like `writable`, with room for only a few entries in each of the peers' tables.
    case tinyTables

    /// Whether the export has `serve.private` and `access: rw`.
    public var isPrivate: Bool { self != .readOnly }
    /// The environment variables that the peers need.
    public var environment: [String: String] {
      self == .tinyTables ? ["P2PNFS_MOUNT_TABLE_LIMIT": "4"] : [:]
    }
  }

  enum Step {
    /// Waits until the peers have the directory, and reads the start of each file on one node.
    /// After three passes, a Linux client has delegations on the small ones.
    case warm(directory: Int, node: Int, byteCount: Int, passes: Int)
    case request(Request, directory: Int, client: Int, user: Int)
    /// With a pause of the MDS, the next request wins the race with the notification of the change.
    case onServer(Change, directory: Int, pausesMDS: Bool)
    case fault(Fault)
    /// Reads everything in a directory from a node that has never done so.
    case inspect(directory: Int)

    var directory: Int? {
      switch self {
      case .warm(let number, _, _, _), .request(_, let number, _, _), .onServer(_, let number, _),
        .inspect(let number):
        number
      case .fault: nil
      }
    }
  }

  /// The client that uses a writable export at the MDS. Clients 0 and 1 are the nodes' mounts.
  public static let writer = 2
  /// The owner of all files, a member of their group, and another user.
  public static let users: [(uid: UInt32, gid: UInt32)] = [
    (geteuid(), getegid()), (4321, getegid()), (4322, 4322),
  ]
  /// A changed directory is not distributed for a while, so the steps take turns among many.
  public static let directoryCount = 24
  /// The names that may exist in each directory.
  static let names = ["a", "b", "c"]

  /// The cases that chance would seldom produce, by the number of their directory.
  private enum Script: Int {
    /// A node locks and reads a file just after a write on the server.
    case lockedSmall = 0
    case lockedLarge = 12
    /// An open file is removed through NFS.
    case removedSmall = 1
    case removedLarge = 8
    /// A partly cached file changes just before its open.
    case overwrittenSmall = 2
    case overwrittenLarge = 4
    case touched = 16
    /// The node is cut off beyond its lease.
    case cutOff = 9

    var byteCount: Int {
      [.lockedLarge, .removedLarge, .overwrittenLarge].contains(self) ? 1_200_000 : 900_000
    }
  }

  /// The changes that create the files of each directory.
  var tree: [[Change]] = []
  var steps: [Step] = []
  private var random: SplitMix64
  private var writeCount = 0

  /// Each episode opens a file close to a change. It uses the file again three episodes later,
  /// or twelve, which includes restarts of a peer and of the MDS.
  /// - Parameter isPrivate: whether most directories start closed to others, and one is large.
  init(seed: UInt64, episodeCount: Int, isPrivate: Bool) {
    random = SplitMix64(seed: seed)
    for directory in 0..<Self.directoryCount {
      if let script = Script(rawValue: directory), script != .cutOff {
        tree.append([.write("a", byteCount: script.byteCount)])
        continue
      }
      tree.append([
        .write("a", byteCount: size()), .write("b", byteCount: size()),
        pick([.write("c", byteCount: 0), .link("a", as: "c"), change(of: "b")]),
      ])
      guard isPrivate else { continue }
      tree[directory] += ["", "a", "b"].map {
        pick([.chmod($0, mode: 0o750), .chmod($0, mode: 0o755), .setfacl($0)])
      }
      if directory % 8 == 3 { tree[directory] += (0..<400).map { .write("\($0)", byteCount: 1) } }
    }
    var endings: [[Step]] = Array(repeating: [], count: 12)
    for number in 0..<episodeCount {
      let (start, ending) = episode(in: number % Self.directoryCount)
      endings.append([])
      endings[number % 6 == 1 ? 12 : 3] += ending
      let first = steps.count
      steps += start + endings.removeFirst()
      if number % 6 == 2 { steps.append(.fault(.restartPeer(pick([0, 1])))) }
      if number % 6 == 3 { steps.insert(.fault(.reload), at: first + 2) }
      if number % 12 == 6 { steps.append(.fault(.restartMDS)) }
      if number % 4 == 1 {
        let fault = Fault.partition(pick([0, 1]), .milliseconds(100))
        steps.insert(.fault(fault), at: max(first, steps.count - pick([1, 3, 5])))
      }
    }
    steps += endings.joined()
    steps += (0..<min(episodeCount, Self.directoryCount)).map(Step.inspect)
  }

  private mutating func pick<Element>(_ elements: [Element]) -> Element {
    elements[Int.random(in: elements.indices, using: &random)]
  }

  /// A file is in a bundle, one block, or several, or near the 1 MiB up to which a peer opens it.
  /// Its size is unique and identifies it.
  private mutating func size() -> Int {
    writeCount += 1
    return pick([10, 5000, 100_000, 300_000, pick([1_040_000, 1_050_000])]) + writeCount
  }

  private mutating func change(of name: String) -> Change {
    let other = pick(Self.names.filter { $0 != name })
    return pick([
      .write(name, byteCount: size()), .write(pick(Self.names), byteCount: size()),
      .replace(name, byteCount: size()), .remove(name), .rename(name, to: other),
      .rename(other, to: name), .link(name, as: other), .touch(name),
      .chmod(name, mode: pick([0o600, 0o604, 0o644, 0o744, 0o750])),
      .chmod("", mode: pick([0o700, 0o711, 0o750, 0o775])), .chgrp(pick([name, ""])),
      .setfacl(pick([name, ""])),
    ])
  }

  private mutating func episode(in directory: Int) -> ([Step], ending: [Step]) {
    let script = Script(rawValue: directory)
    let fixed: Change? =
      switch script {
      case .lockedSmall, .lockedLarge, .overwrittenSmall, .overwrittenLarge:
        .write("a", byteCount: 800_000 + size() % 200_000)
      case .removedSmall, .removedLarge, .cutOff: .replace("a", byteCount: size())
      case .touched: .touch("a")
      case nil: nil
      }
    let node = pick([0, 1])
    let user = pick([0, 1, 2])
    let name = fixed == nil ? pick(["a", "b"]) : "a"
    func reader(_ requests: Request...) -> [Step] {
      requests.map { .request($0, directory: directory, client: node, user: user) }
    }
    func writer(_ requests: Request...) -> [Step] {
      requests.map { .request($0, directory: directory, client: Self.writer, user: 0) }
    }
    func neighbour(_ requests: Request...) -> [Step] {
      requests.map { .request($0, directory: directory, client: 1 - node, user: 0) }
    }
    let change = fixed ?? change(of: name)
    let open = reader(.open(name))
    let throughNFS = writer(.change(change))
    let onServer = [Step.onServer(change, directory: directory, pausesMDS: false)]
    let unnoticed = [Step.onServer(change, directory: directory, pausesMDS: true)]
    let lock = reader(.toggleLock)
    let write = writer(.open(name), .toggleLock)
    let (read, either) = (pick([[], reader(.read)]), pick([throughNFS, onServer]))
    var choices: [[[Step]]] = [
      [open, throughNFS], [open, onServer, read], [unnoticed, open, read],
      [unnoticed, reader(.execute(name)), open, read], [open, lock, either],
      [open, lock, write, writer(.close), either], [write, open, lock, either],
      [open, writer(.change(.write(name, byteCount: size())), .change(.remove(name))), lock],
      // The peers serve the file while the writer has it open, until it is written.
      [
        writer(.open(name)), open, reader(.read),
        writer(.change(.write(name, byteCount: size())), .close),
      ],
      // The writer gets its lock only when both nodes have released theirs.
      [
        open, lock, neighbour(.open(name), .toggleLock), write, lock, writer(.toggleLock),
        neighbour(.close), writer(.toggleLock), lock, writer(.close), either,
      ],
    ]
    var cached = pick([0, 4096, .max])
    switch script {
    case nil:
      // A new name leaves the peers with an incomplete object when the other change comes.
      let log = writer(.change(.write("log\(writeCount)", byteCount: size())))
      if pick([false, true]) { choices = choices.map { [log] + $0 } }
    case .cutOff:
      let outage = pick([Fault.pausePeer(node, .seconds(7)), .partition(node, .seconds(7))])
      choices = [[open, [.fault(outage)], throughNFS]]
    case .lockedSmall, .lockedLarge:
      choices = [[open, lock, reader(.read), lock, onServer, lock, reader(.read)]]
    case .removedSmall, .removedLarge: choices = [[open, throughNFS]]
    case .overwrittenSmall, .overwrittenLarge, .touched:
      // This loads the first block, and starts no read-ahead.
      choices = [[unnoticed, open, reader(.read)]]
      cached = 70_000
    }
    let passes = script == .lockedSmall || script == nil && directory % 4 != 2 ? 3 : 1
    let warm = Step.warm(directory: directory, node: node, byteCount: cached, passes: passes)
    // Another user of the node reads with the opener's stateid.
    let other = [
      Step.request(.readAsAnother, directory: directory, client: node, user: pick([1, 2]))
    ]
    let ending = [
      reader(.read, .fstat), other, write, lock, writer(.close), reader(.toggleLock, .read, .close),
    ]
    return ([warm] + pick(choices).joined(), Array(ending.joined()))
  }
}

extension MountHistory.Change {
  /// The masks and names of the NFSv4 ACEs that allow what `setfacl` does.
  public static let aces: [(mask: UInt32, who: String)] = [
    (0x16_01e7, "OWNER@"), (0x12_00a1, "4322"),
  ]

  /// The bytes that the change writes. The largest files are programs.
  public var contents: [UInt8] {
    switch self {
    case .write(_, let count), .replace(_, let count):
      var bytes = [UInt8](repeating: UInt8(count % 251), count: count)
      let program = Glibc.open("/bin/true", O_RDONLY | O_CLOEXEC)
      if count >= 300_000 { read(program, &bytes, count) }
      close(program)
      return bytes
    default: return []
    }
  }

  /// Makes the change in a local directory.
  public func apply(in directory: String) {
    func put(_ path: String) {
      let file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o755)
      let bytes = contents
      Glibc.write(file, bytes, bytes.count)
      close(file)
    }
    switch self {
    case .write(let name, _): put("\(directory)/\(name)")
    case .replace(let name, _):
      put("\(directory)/../new")
      Glibc.rename("\(directory)/../new", "\(directory)/\(name)")
    case .remove(let name): unlink("\(directory)/\(name)")
    case .rename(let name, let new): Glibc.rename("\(directory)/\(name)", "\(directory)/\(new)")
    case .link(let name, let new): Glibc.link("\(directory)/\(name)", "\(directory)/\(new)")
    case .chmod(let name, let mode): Glibc.chmod("\(directory)/\(name)", mode)
    case .touch(let name): utimes("\(directory)/\(name)", nil)
    case .chgrp(let name): chown("\(directory)/\(name)", .max, MountHistory.users[2].gid)
    case .setfacl(let name):
      // user::rwx, user:4322:r-x, group::---, mask::r-x, other::---
      let user = MountHistory.users[2].uid
      let none = UInt32.max
      let acl = [2, 0x7_0001, none, 0x5_0002, user, 0x0_0004, none, 0x5_0010, none, 0x0_0020, none]
      _ = clinux_setxattr("\(directory)/\(name)", "system.posix_acl_access", acl, 4 * acl.count, 0)
    }
  }
}
