import Foundation
import Lab
import Support
import TestHistory
import Testing

/// A random history in which two nodes and a login node share a few directories. Each round has one
/// event, such as a restart, while files are open and locked. The seed alone decides the steps.
///
/// The mounts cache no attributes, so that the result of each step on a direct mount is certain.
struct FilerHistory {
  private enum Event: CaseIterable {
    case reload, restartMDS, killMDS, killPeer, cutFiler, cutNode, snapshot, fullQuota
  }

  /// The processes of one host on one volume. Closing a file would end the holder's locks on it, so
  /// other processes use the names.
  private struct Programs {
    let holder: Twins.Program
    let owner: Twins.Program
    let colleague: Twins.Program
  }

  private struct Place: Hashable {
    let volume: Int
    let host: TwinSite.Host
  }

  private static let directories = ["d0", "d1"]
  private static let names = ["a", "b", "c"]
  private static let sizes = [0, 10, 5000, 5000, 100_000, 1_100_000]

  private static let files = """
    for d in \(directories):
      for n, size in zip('abc', (5000, 100_000, 1_100_000)): make(f'{d}/{n}', data(size))
    for node in 1, 2: make(f'locks/{node}.source', b'')
    os.mkdir('.snapshot')
    """

  private static let functions = """
    held = {}
    def hold(d, name, flags):
      release(d)
      held[d] = os.open(f'{d}/{name}', flags | O_DIRECT, 0o666)
    def release(d):
      if d not in held: return
      fd = held.pop(d)
      path = os.readlink(f'/proc/self/fd/{fd}')
      forget(fd); os.close(fd)
      # The kernel removes the temporary name of a removed file in the background.
      for _ in range(100):
        if '/.nfs' not in path or os.path.basename(path) not in os.listdir(d): break
        time.sleep(0.05)
    def refresh(path):
      with open(path, 'rb', 0) as file: forget(file.fileno())
    def names(d): return sorted(re.sub(r'^.nfs.*', '.nfs', name) for name in os.listdir(d))
    def survey(d): return [(n, attempt(lambda: digest(read(f'{d}/{n}')))) for n in 'abc'], names(d)
    def replace(path, data): write(path + '.new', data); os.rename(path + '.new', path)
    """

  private let site: TwinSite
  private let seed: UInt64
  private var random: SplitMix64
  private var volumes: [Twins] = []
  private var programs: [Place: Programs] = [:]
  /// Until when a node need not see another client's changes.
  private var late: [Place: ContinuousClock.Instant] = [:]
  /// The directories in which a host may have a file open.
  private var holds: [Place: Set<String>] = [:]
  private var snapshotCount = 0
  private var isQuotaFull = false
  private var log: [String] = []

  /// Runs the history of a seed.
  /// - Throws: `LabError` with the latest steps, at the first difference.
  static func compare(at site: TwinSite, seed: UInt64) async throws {
    var history = Self(site: site, seed: seed, random: SplitMix64(seed: seed))
    do {
      try await history.run()
    } catch {
      let steps = history.log.suffix(60).joined(separator: "\n")
      // This shows whether the filer's trees differ too, or only what a host sees of them.
      for twins in history.volumes { try? await twins.compareTrees() }
      throw LabError("seed \(seed), step \(history.log.count): \(error), after\n\(steps)")
    }
  }

  private mutating func run() async throws {
    // With directory delegations, Linux 7.2 can keep a name that another client has renamed.
    let setting = "/sys/module/nfsv4/parameters/directory_delegations"
    for guest in site.bed.clients + [site.bed.login] {
      try await guest.check("[ ! -e \(setting) ] || echo N > \(setting)")
    }
    for (index, volume) in site.setup.volumes.enumerated() {
      let twins = try await Twins(site, volume: volume, cachesAttributes: false, files: Self.files)
      volumes.append(twins)
      for host in site.nodes + [.login] {
        let all = Programs(
          holder: try await twins.program(on: host, volume),
          owner: try await twins.program(on: host, volume),
          colleague: try await twins.program(on: host, as: Twins.colleague, volume + ", colleague"))
        for program in [all.holder, all.owner, all.colleague] {
          try await program.run(Self.functions)
        }
        programs[Place(volume: index, host: host)] = all
      }
    }
    if site.variant == .v4 { try await delegate() }
    for _ in 0..<(TestLength.isLong ? 3 : 1) {
      for event in Event.allCases.shuffled(using: &random) {
        try await replenish()
        // Peers serve only the files that have been quiet for some seconds.
        if pick([true, false, false]) { try await Task.sleep(for: .seconds(4)) }
        // A node gets a delegation at its third open of a file.
        let again = repeatElement(site.nodes[0], count: site.variant == .v4 ? 2 : 0)
        for host in site.nodes + again { try await survey(on: host) }
        try await steps()
        log.append("\(event)")
        try await happen(event)
      }
    }
    for volume in volumes.indices {
      for host in site.nodes + [.login] {
        try await step(
          "for d in list(held): release(d)", by: \.holder, Place(volume: volume, host: host))
      }
      // The login node removes the temporary names of its files.
      noteChange(of: volume)
    }
    holds = [:]
    for host in site.nodes { try await survey(on: host) }
    for twins in volumes { try await twins.compareTrees() }
    print("\(site.variant.rawValue): seed \(seed) has had \(log.count) steps")
  }

  /// Reads all files until each node has delegations on the small ones, which must not be young.
  private func delegate() async throws {
    for (host, peer) in zip(site.nodes, site.bed.cluster.peers) {
      let before = try await peer.daemon.metric("mount_delegations_total")
      try await eventually("the node has delegations", within: .seconds(180)) {
        for (place, all) in programs where place.host == host {
          _ = try await all.owner.results(of: "[survey(d) for d in \(Self.directories)]")
        }
        try await Task.sleep(for: .seconds(1))
        return try await peer.daemon.metric("mount_delegations_total") >= before + 8
      }
    }
  }

  private mutating func pick<Element>(_ elements: [Element]) -> Element {
    elements[Int.random(in: elements.indices, using: &random)]
  }

  private mutating func happen(_ event: Event) async throws {
    let node = pick([0, 1])
    var repair: Task<Void, any Error>?
    if event == .restartMDS || event == .killMDS { try await makeHeldFilesWritable() }
    switch event {
    case .reload:
      let settings = ["crossmnt: false", "filer_delegates: false"]
      try await site.reloadMDS(with: settings[site.variant == .v4 ? 0 : node])
    case .restartMDS: try await site.restartMDS(signal: SIGTERM)
    case .killMDS: try await site.restartMDS(signal: SIGKILL)
    case .killPeer: kill(try site.bed.cluster.peers[node].daemon.pid, SIGKILL)
    case .cutFiler:
      site.line.isCut = true
      repair = Task { [site] in
        try await Task.sleep(for: .seconds(2))
        site.line.isCut = false
      }
    case .cutNode:
      let link = site.bed.cluster.nodes[node]
      try await link.cut()
      repair = Task {
        try await Task.sleep(for: .seconds(1))
        try await link.restore()
      }
    case .snapshot:
      snapshotCount += 1
      try await volumes[1].filer.run(
        "sh('btrfs subvolume snapshot -r . .snapshot/\(snapshotCount)')")
      noteChange(of: 1)
    case .fullQuota: try await setQuota(isFull: true)
    }
    try await steps()
    try await repair?.value
    if isQuotaFull { try await setQuota(isFull: false) }
  }

  /// Avoids the difference `changed-mode`, after which the two sides would hold different locks.
  /// `HeldFiles` covers that case.
  private func makeHeldFilesWritable() async throws {
    let code = """
      [os.fchmod(fd, 0o644) for fd in held.values() \
      if attempt(lambda: os.fstat(fd).st_mode & 0o200) == 0]
      """
    for (place, all) in programs where place.host != .login {
      _ = try await all.holder.results(of: code)
    }
  }

  /// Limits the owner to one block of the ext4 volume, which is less than the owner already has.
  private mutating func setQuota(isFull: Bool) async throws {
    isQuotaFull = isFull
    // The command is Q_SETQUOTA for a user, and the last field is QIF_BLIMITS.
    try await volumes[0].filer.run(
      """
      device = re.search(r'(\\S+) /mnt/ext4 ', read('/proc/mounts').decode())[1].encode()
      limits = struct.pack('8QI4x', \(isFull ? 1 : 0), 0, 0, 0, 0, 0, 0, 0, 1)
      libc.quotactl(ctypes.c_uint(0x80000800), device, \(Twins.owner.uid), limits)
      """, gives: "0")
    guard isFull else { return }
    for host in site.nodes {
      let place = Place(volume: 0, host: host)
      let result = try await step("write('full', data(5000))", by: \.owner, place)
      #expect(result == "EDQUOT")
    }
  }

  private mutating func noteChange(of volume: Int) {
    for host in site.nodes {
      late[Place(volume: volume, host: host)] = .now + FilerDifference.lateness
    }
  }

  /// Creates the names that are missing, so that most steps have a file to work on.
  private mutating func replenish() async throws {
    for volume in volumes.indices {
      let host = pick(site.nodes + [.login])
      let paths = Self.directories.flatMap { directory in Self.names.map { "\(directory)/\($0)" } }
      let contents = "data(\(pick(Self.sizes)), \(log.count))"
      try await step(
        "[(p, attempt(write, p, \(contents))) for p in \(paths) if not os.path.exists(p)]",
        by: \.owner,
        Place(volume: volume, host: host))
      if host == .login { noteChange(of: volume) }
    }
  }

  private mutating func survey(on host: TwinSite.Host) async throws {
    for volume in volumes.indices {
      let place = Place(volume: volume, host: host)
      for directory in Self.directories {
        try await step(refresh(directory, place) + "survey('\(directory)')", by: \.owner, place)
      }
    }
  }

  /// Linux keeps outdated pages of a file that it has open for writing. This code discards them.
  private func refresh(_ directory: String, _ place: Place) -> String {
    guard holds[place]?.contains(directory) == true else { return "" }
    return "[attempt(refresh, '\(directory)/' + n) for n in 'abc']; "
  }

  private mutating func steps() async throws {
    for _ in 0..<(TestLength.isLong ? 20 : 8) {
      let host = pick(site.nodes + site.nodes + [.login])
      let place = Place(volume: isQuotaFull ? 0 : pick([0, 1]), host: host)
      let directory = pick(Self.directories)
      let (d, name) = ("'\(directory)'", pick(Self.names))
      let (path, other) = (
        "'\(directory)/\(name)'", "'\(directory)/\(pick(Self.names.filter { $0 != name }))'"
      )
      // How much of a long write succeeds before the quota stops it depends on the filer's memory.
      let data = "data(\(isQuotaFull ? 10 : pick(Self.sizes)), \(log.count))"
      let offset = pick([0, 3, 8192, 200_000])
      let range = "\(pick([0, 1, 10])), \(pick([0, 5]))"
      let old = "'.snapshot/\(pick(Array(min(1, snapshotCount)...snapshotCount)))/\(directory)'"
      let reads = [
        "digest(read(\(path)))", "describe(os.lstat(\(path)))", "names(\(d))",
        "[os.access(\(path), right) for right in (os.R_OK, os.W_OK, os.X_OK)]",
        "is_locked(\(path), \(range))", "os.readlink(\(d) + '/link')",
      ]
      let changes = [
        "write(\(path), \(data))", "write(\(path), \(data), O_CREAT | O_EXCL)",
        "write(\(path), \(data), 0, \(offset))", "write(\(path), \(data), O_APPEND)",
        "replace(\(path), \(data))", "os.truncate(\(path), \(offset))", "os.unlink(\(path))",
        "os.rename(\(path), \(other))", "os.link(\(path), \(other))",
        "os.chmod(\(path), 0o\(pick(["600", "644", "666", "755", "444"])))",
        "os.chmod(\(d), 0o\(pick(["700", "755", "755", "711"])))",
        "os.utime(\(path), ns=(OLD * 10**9, OLD * 10**9 + \(log.count)))",
        "os.mkdir(\(d) + '/sub')", "os.rmdir(\(d) + '/sub')",
        "os.symlink('\(name)', \(d) + '/link')", "os.unlink(\(d) + '/link')",
      ]
      let uses = [
        "digest(os.pread(held[\(d)], 4 << 20, 0))", "put(held[\(d)], \(data), \(offset))",
        "fcntl.lockf(held[\(d)], LOCK_EX | LOCK_NB, \(range))",
        "fcntl.lockf(held[\(d)], LOCK_SH | LOCK_NB, \(range))",
        "fcntl.lockf(held[\(d)], LOCK_UN, \(range))",
      ]
      let prefix = refresh(directory, place)
      switch pick(Array(0..<12)) {
      case 0 where place.volume == 1 && snapshotCount > 0:
        // With NFSv3, Linux itself gives EACCES if it has the name cached, and otherwise EROFS.
        let kept = "\(old) + '/\(name)'"
        let isProtected = "attempt(lambda: os.stat(\(kept)).st_mode & 0o200) == 0"
        let code = pick(["survey(\(old))", "\(isProtected) or write(\(kept), b'x')"])
        try await step(code, by: \.owner, place)
      case 0, 1: try await step(prefix + pick(reads), by: \.owner, place)
      case 2:
        let code = pick(reads + ["write(\(path), \(data), 0)"])
        // The colleague may be unable to open the files.
        if !prefix.isEmpty { try await step(prefix + "pass", by: \.owner, place) }
        try await step(code, by: \.colleague, place)
      case 3...6: try await step(prefix + pick(changes), by: \.owner, place)
      case _ where prefix.isEmpty:
        holds[place, default: []].insert(directory)
        let flags = pick(["O_RDONLY", "O_RDWR", "O_RDWR | O_CREAT"])
        try await step("hold(\(d), '\(name)', \(flags))", by: \.holder, place)
        try await step("\(pick(uses)) if \(d) in held else 'closed'", by: \.holder, place)
      case 7:
        holds[place]?.remove(directory)
        try await step("release(\(d))", by: \.holder, place)
      default: try await step("\(pick(uses)) if \(d) in held else 'closed'", by: \.holder, place)
      }
      if host == .login { noteChange(of: place.volume) }
    }
  }

  /// Runs code on both sides. After another client's change, a node first waits or takes a lock.
  @discardableResult
  private mutating func step(
    _ code: String, by role: KeyPath<Programs, Twins.Program>, _ place: Place
  ) async throws -> String {
    if let end = late.removeValue(forKey: place), case .node(let number) = place.host {
      let kinds = ["mkdir", "create", "link", "symlink", "flock"].dropFirst(isQuotaFull ? 1 : 0)
      if pick(Array(0..<12)) == 0 {
        log.append("node \(number) waits")
        try await Task.sleep(until: end)
      } else {
        let lock = "lock_with('\(pick(Array(kinds)))', 'locks/\(number)')()"
        let result = try await step(lock, by: \.owner, place)
        #expect(result == "done")
      }
    }
    let program = try #require(programs[place])[keyPath: role]
    // NFSv3 cannot tell two changes within one tick of the filer's clock apart.
    try await Task.sleep(for: .milliseconds(15))
    let results = try await program.results(of: code)
    let summary = code.replacing(#/^.attempt.refresh.*?; /#, with: "")
    log.append("\(program.label): \(summary): \(results.control)")
    let unlocksWithV3 = site.variant.version == .v3 && code.contains("LOCK_UN")
    guard results.agree(allowing: unlocksWithV3 ? .nodeVersion : nil) else {
      throw LabError("\(results)")
    }
    return results.control
  }
}
