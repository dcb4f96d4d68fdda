import CLinux
import Foundation

/// A client in a ``MountHistory``.
public protocol HistoryClient {
  /// Returns a description of the result or of the error. That of `open` starts with "size" if it
  /// succeeded, and that of `fstat` is "lost" if the file did not survive a restart of the MDS.
  /// - Parameter user: an index of ``MountHistory/users``.
  /// - Throws: if there is no result.
  func perform(_ request: MountHistory.Request, in directory: Int, as user: Int) async throws
    -> String
}

/// A cluster that serves a tree through two peers, and a mirror of the tree without peers.
///
/// Files that stay open are compared with the mirror. A reference client that kept the same file
/// open would preserve it for the peers too, and hide their faults.
public protocol HistoryTestBed {
  /// The local paths of the tree and of the mirror.
  var paths: (tree: String, mirror: String) { get }
  /// The two nodes' mounts and the writer, each with its twin in the mirror.
  var clients: [(tested: any HistoryClient, twin: any HistoryClient)] { get }
  /// The configuration of the cluster.
  var variant: MountHistory.Variant { get }
  /// Returns the descriptors of the running MDS, as paths in /proc.
  /// - Throws: if they cannot be listed.
  func descriptors() throws -> [String]
  /// Reads the tree without peers.
  var reference: any HistoryClient { get }
  /// Returns the mount of a third node, which has read nothing yet.
  /// - Throws: if the mount fails.
  func newcomer() throws -> any HistoryClient
  /// Returns how many calls of its mount a node's peer has passed to the MDS.
  /// - Throws: if the peer does not respond.
  func forwardedCalls(of node: Int) async throws -> Int
  /// Starts a fault. Clients have recovered from a restart of the MDS when this returns.
  /// - Throws: if a daemon does not start again.
  func inject(_ fault: MountHistory.Fault) async throws
}

/// Runs a history, and checks that every result through a peer is one that plain NFS could give.
public final class HistoryRun {
  private typealias Request = MountHistory.Request
  private typealias View = [(request: Request, user: Int, result: String)]

  struct Difference: Error, CustomStringConvertible {
    let description: String
  }

  /// A change on the server that the peers need not have noticed yet. It is made in the mirror when
  /// a result shows that it has taken effect.
  private struct Unnoticed {
    let change: MountHistory.Change
    let directory: Int
    let before: View
    var isMirrored = false
    /// The clients whose reads need not wait: they have opened or locked the file after the change.
    var readers: Set<Int> = []
  }

  private struct OpenFile {
    let name: String
    var isLocked = false
    /// The results from the previous version of a small file that was overwritten on the server
    /// around its open. A peer may give them until the file is locked or shows the new version.
    var pinned: [Request: String] = [:]
    /// Whether the file is small and has never been locked, so that the MDS may not have the open.
    var mayBeUnknown = false
    /// Whether a change may have come before the MDS had the open. Only the opener may then be able
    /// to read the file, and cannot lock it without permission.
    var mayBeOrphan = false
  }

  /// Identifies a file. The inode number alone may be reused.
  private struct Identity: Hashable {
    let numbers: [UInt]

    init?(_ path: String) {
      let status = HistoryRun.status(path)
      guard status.st_size > 0 else { return nil }
      numbers = [status.st_dev, status.st_ino, UInt(status.st_size)]
    }
  }

  private let bed: any HistoryTestBed
  private var newcomer: (any HistoryClient)?
  private var unnoticed: Unnoticed?
  /// The open files of each client, by directory.
  private var openFiles: [[Int: OpenFile]] = [[:], [:], [:]]
  /// The files that have lost their last name through NFS, by directory.
  private var removed: [Int: Set<Identity>] = [:]

  /// The directories in which a stopped MDS may have had a file open for writing, or for a write
  /// lock. If it ran in this process, the file is still open, and its attributes are never final.
  private var writtenByOldMDS: Set<Int> = []

  private init(_ bed: any HistoryTestBed) { self.bed = bed }

  /// Runs the history of a seed. If it fails, shrinks it for up to five minutes in a long run, and
  /// otherwise only to the directories of its last steps.
  /// - Parameter withTestBed: calls its argument with a new, empty test bed.
  /// - Returns: a description of the failure, or nil.
  /// - Throws: the error of setting up a test bed.
  public static func failure(
    seed: UInt64, episodeCount: Int, isPrivate: Bool,
    withTestBed: ((any HistoryTestBed) async -> Void) async throws -> Void
  ) async throws -> String? {
    let history = MountHistory(seed: seed, episodeCount: episodeCount, isPrivate: isPrivate)
    var steps = history.steps
    var text = ""
    func fails(_ candidate: [MountHistory.Step]) async throws -> Bool {
      var found: (index: Int, text: String)?
      try await withTestBed { found = await HistoryRun($0).run(candidate, in: history.tree) }
      guard let found else { return false }
      steps = Array(candidate[...found.index])
      text = found.text
      return true
    }
    guard try await fails(steps) else { return nil }
    let notice = "seed \(seed), step \(steps.count): \(text); looking for a shorter history\n"
    FileHandle.standardError.write(Data(notice.utf8))
    let deadline = ContinuousClock.now + .seconds(TestLength.isLong ? 300 : 0)
    // The step before the last may have made a change that is checked late.
    let suspects = steps.compactMap(\.directory).suffix(2)
    for keepsFaults in [false, true] {
      let related = steps.filter { $0.directory.map(suspects.contains) ?? keepsFaults }
      if try await fails(related) { break }
    }
    // Removes halves, then quarters, and so on.
    var length = steps.count
    while length > 1 {
      length = (length + 1) / 2
      var start = 0
      while start < steps.count, .now < deadline {
        var shorter = steps
        shorter.removeSubrange(start..<min(start + length, steps.count))
        if try await !fails(shorter) { start += length }
      }
    }
    let trees = Set(steps.compactMap(\.directory)).sorted().map { "\($0): \(history.tree[$0])" }
    return (["seed \(seed): \(text), after"] + trees + steps.map { "\($0)" })
      .joined(separator: "\n").replacing(#/TestHistory\.MountHistory\.\w+/#, with: "")
  }

  /// Runs the history of a team. Its directories are independent, so a difference ends only one.
  /// - Parameters:
  ///   - bed: an empty test bed, whose third client is on the server.
  ///   - report: receives a directory, and its difference with the steps that led to it.
  /// - Throws: if a client gives no result.
  public static func compare(
    _ history: TeamHistory, on bed: any HistoryTestBed, groups: any HistoryGroups,
    report: @escaping (Int, String) -> Void
  ) async throws {
    let team = TeamComparison(history, on: bed, groups: groups, report: report)
    for step in history.steps { try await team.run(step) }
    let run = HistoryRun(bed)
    for directory in 0..<history.directoryCount {
      try await team.finish(directory) { try await run.inspect(directory) }
    }
  }

  private func run(_ steps: [MountHistory.Step], in tree: [[MountHistory.Change]]) async -> (
    index: Int, text: String
  )? {
    for root in [bed.paths.tree, bed.paths.mirror] {
      for (directory, changes) in tree.enumerated() {
        mkdir("\(root)/\(directory)", 0o755)
        chmod("\(root)/\(directory)", 0o755)
        for change in changes { change.apply(in: "\(root)/\(directory)") }
      }
    }
    for (index, step) in steps.enumerated() {
      do {
        if !races(step) { try await settle() }
        try await run(step)
        if index == steps.count - 1 { try await settle() }
      } catch { return (index, "\(error)") }
    }
    return nil
  }

  /// Whether a step may run before the latest change on the server has taken effect.
  private func races(_ step: MountHistory.Step) -> Bool {
    guard case .request(let request, unnoticed?.directory, let client, _) = step else {
      return false
    }
    switch request {
    case .open: return true
    case .execute: return !isOverwriting
    case .toggleLock: return isOverwriting
    // A file that is overwritten after the open is read as a mixture with plain NFS too.
    case .read: return !isOverwriting || unnoticed?.readers.contains(client) == true
    default: return false
    }
  }

  private var isOverwriting: Bool {
    if case .write = unnoticed?.change { true } else { false }
  }

  private func run(_ step: MountHistory.Step) async throws {
    switch step {
    case .warm(let directory, let node, let byteCount, let passes):
      // The twins may otherwise be idle for longer than their leases.
      for client in bed.clients { _ = try await client.twin.perform(.list, in: directory, as: 0) }
      try await distribute(directory)
      guard byteCount > 0 || passes > 1 else { return }
      let heads = MountHistory.names.map { Request.head($0, byteCount: byteCount) }
      let expected = try await view(heads, in: directory, users: [0], by: bed.reference)
      for _ in 0..<passes { try await check(node, in: directory, isAmong: [expected]) }
    case .request(let request, let directory, let client, let user):
      let before = files(in: directory)
      try await compare(request, in: directory, client: client, user: user)
      switch request {
      case .change(.remove), .change(.replace), .change(.rename):
        removed[directory, default: []].formUnion(before.subtracting(files(in: directory)))
      default: break
      }
      if case .change = request { try await compare(directory) }
      try await checkRemovedFiles(in: directory)
    case .onServer(let change, let directory, let pausesMDS):
      let before = try await view(Self.lookups, in: directory, by: bed.reference)
      if case .write(let name, _) = change {
        for node in [0, 1] { try await allowPin(in: directory, client: node) }
        // After an event that changes nothing, the MDS may postpone its check of the next one.
        try FileHandle(forWritingAtPath: "\(bed.paths.tree)/\(directory)/\(name)")?.close()
        try await Task.sleep(for: .milliseconds(50))
      }
      allowOrphans(of: [0, 1]) { $0 == directory }
      if pausesMDS { try await bed.inject(.pauseMDS(.milliseconds(300))) }
      change.apply(in: "\(bed.paths.tree)/\(directory)")
      unnoticed = Unnoticed(change: change, directory: directory, before: before)
    case .inspect(let directory): try await inspect(directory)
    case .fault(let fault):
      try await bed.inject(fault)
      switch fault {
      case .pausePeer(let node, .seconds(5)...), .partition(let node, .seconds(5)...):
        return allowOrphans(of: [node]) { _ in true }
      case .restartMDS:
        writtenByOldMDS.formUnion(openFiles.flatMap(\.keys))
        try await closeLostFiles()
      default: break
      }
    }
  }

  /// Closes the open files that plain NFS would have lost too.
  private func closeLostFiles() async throws {
    for (client, files) in openFiles.enumerated() {
      let (tested, twin) = bed.clients[client]
      for directory in files.keys
      where try await twin.perform(.fstat, in: directory, as: 0) == "lost" {
        for side in [tested, twin] { _ = try await side.perform(.close, in: directory, as: 0) }
        openFiles[client][directory] = nil
      }
    }
  }

  // MARK: Comparison with the mirror

  private func compare(_ request: Request, in directory: Int, client: Int, user: Int) async throws {
    let (tested, twin) = bed.clients[client]
    switch request {
    case .open: guard openFiles[client][directory] == nil else { return }
    case .read, .readAsAnother, .fstat, .toggleLock, .close:
      guard openFiles[client][directory] != nil else { return }
    default: break
    }
    let seen = try await tested.perform(request, in: directory, as: user)
    if openFiles[client][directory]?.mayBeOrphan == true {
      let isRefused = seen.contains("ACCES")
      if request == .readAsAnother, isRefused || seen.contains("STALE") { return }
      if request == .toggleLock, isRefused { return }
    }
    var expected = [try await twin.perform(request, in: directory, as: user)]
    let pinned = openFiles[client][directory]?.pinned[request == .readAsAnother ? .read : request]
    if seen == pinned, request != .readAsAnother || expected[0].contains("bytes") { return }
    if seen != expected[0], unnoticed?.isMirrored == false {
      if case .open = request, expected[0].hasPrefix("size") {
        _ = try await twin.perform(.close, in: directory, as: user)
      }
      mirrorChange()
      expected.append(try await twin.perform(request, in: directory, as: user))
    }
    guard seen == expected.last else {
      throw Difference(
        description: "\(request) in \(directory) by client \(client) as user \(user) gave "
          + "\"\(seen)\" instead of \(expected)")
    }
    switch request {
    case .open(let name) where seen.hasPrefix("size"):
      let byteCount = seen.firstMatch(of: #/\d+/#).flatMap { Int($0.output) } ?? .max
      openFiles[client][directory] = OpenFile(name: name, mayBeUnknown: byteCount <= 1 << 20)
      allowOrphans(of: [0, 1]) { $0 == unnoticed?.directory }
      guard isOverwritten(name, in: directory) else { break }
      unnoticed?.readers.insert(client)
      if unnoticed?.isMirrored == false { try await allowPin(in: directory, client: client) }
    case .toggleLock where seen == "done":
      openFiles[client][directory]?.isLocked.toggle()
      openFiles[client][directory]?.mayBeUnknown = false
      guard openFiles[client][directory]?.isLocked == true else { break }
      // What a client reads after a grant is at least as new as the grant.
      openFiles[client][directory]?.pinned = [:]
      unnoticed?.readers.insert(client)
      mirrorChange()
    case .read: openFiles[client][directory]?.pinned = [:]
    case .close: openFiles[client][directory] = nil
    default: break
    }
  }

  private func allowOrphans(of nodes: [Int], in isAffected: (_ directory: Int) -> Bool) {
    for node in nodes {
      for (directory, file) in openFiles[node] where file.mayBeUnknown && isAffected(directory) {
        openFiles[node][directory]?.mayBeOrphan = true
      }
    }
  }

  /// Records the mirror's version of an open file, if a peer may have pinned it.
  private func allowPin(in directory: Int, client: Int) async throws {
    guard client != MountHistory.writer, openFiles[client][directory]?.isLocked == false else {
      return
    }
    let twin = bed.clients[client].twin
    let contents = try await twin.perform(.read, in: directory, as: 0)
    guard let byteCount = Int(contents.prefix(while: \.isNumber)), byteCount <= 1 << 20 else {
      return
    }
    let attributes = try await twin.perform(.fstat, in: directory, as: 0)
    openFiles[client][directory]?.pinned = [.read: contents, .fstat: attributes]
  }

  private func files(in directory: Int) -> Set<Identity> {
    Set(MountHistory.names.compactMap { Identity("\(bed.paths.tree)/\(directory)/\($0)") })
  }

  /// Checks that the MDS frees the space of removed files that are no longer open. It may cache a
  /// descriptor of a file that was removed on the server, also without peers.
  private func checkRemovedFiles(in directory: Int) async throws {
    // The MDS tracks a local writer with a descriptor, and a stopped MDS in this process is one.
    guard openFiles.allSatisfy({ $0[directory] == nil }), !writtenByOldMDS.contains(directory),
      let files = removed.removeValue(forKey: directory)
    else { return }
    try await wait(for: "the MDS to close the removed files of \(directory)", seconds: 20) {
      try files.isDisjoint(with: bed.descriptors().compactMap(Identity.init))
    }
  }

  /// Whether the unnoticed change overwrites a file, under any of its names.
  private func isOverwritten(_ name: String, in directory: Int) -> Bool {
    guard case .write(let written, _) = unnoticed?.change else { return false }
    return Self.status("\(bed.paths.tree)/\(directory)/\(name)").st_ino
      == Self.status("\(bed.paths.tree)/\(directory)/\(written)").st_ino
  }

  private func mirrorChange() {
    guard let unnoticed, !unnoticed.isMirrored else { return }
    unnoticed.change.apply(in: "\(bed.paths.mirror)/\(unnoticed.directory)")
    self.unnoticed?.isMirrored = true
  }

  // MARK: Comparison with the reference

  /// The listing is last. It is the most likely to wait for the MDS, which lets a peer catch up.
  private static let lookups = MountHistory.names.map(Request.stat) + [.list]

  private func view(
    _ requests: [Request], in directory: Int, users: [Int] = [2, 1, 0], by client: any HistoryClient
  ) async throws -> View {
    var view = View()
    for user in users {
      for request in requests {
        view.append((request, user, try await client.perform(request, in: directory, as: user)))
      }
    }
    return view
  }

  /// Repeats the requests of some views on a node, and checks that each result is in one of them.
  /// - Returns: whether all results are those of the last view.
  @discardableResult
  private func check(_ node: Int, in directory: Int, isAmong views: [View]) async throws -> Bool {
    var isLatest = true
    for (index, (request, user, _)) in views[0].enumerated() {
      let seen = try await bed.clients[node].tested.perform(request, in: directory, as: user)
      let allowed = views.map { $0[index].result }
      // A client can resolve a name before the change takes effect, and get attributes afterwards.
      let inodes = [seen, allowed[0]].map { $0.firstMatch(of: #/inode \d+/#)?.output }
      let isSplit = views.count > 1 && inodes[0] != nil && inodes[0] == inodes[1]
      guard allowed.contains(seen) || isSplit else {
        throw Difference(
          description: "\(request) in \(directory) on node \(node) as user \(user) gave "
            + "\"\(seen)\" instead of \(allowed)")
      }
      isLatest = isLatest && seen == allowed.last
    }
    return isLatest
  }

  /// Checks that both nodes see exactly what the reference sees.
  private func compare(_ directory: Int) async throws {
    let reads = MountHistory.names.flatMap { [Request.execute($0), .head($0, byteCount: .max)] }
    // Reads are slow, so each directory has one user for them.
    for (requests, users) in [(Self.lookups, [2, 1, 0]), (reads, [min(2, directory % 4)])] {
      let expected = try await view(requests, in: directory, users: users, by: bed.reference)
      for node in [0, 1] { try await check(node, in: directory, isAmong: [expected]) }
    }
  }

  /// Checks what the cluster gives to a node without caches. A client's own cache can hide wrong
  /// blocks, and with plain NFS it can be outdated too.
  private func inspect(_ directory: Int) async throws {
    let client = try newcomer ?? bed.newcomer()
    newcomer = client
    let requests = MountHistory.names.map { Request.head($0, byteCount: .max) } + [.list]
    for (request, user, expected) in try await view(requests, in: directory, by: bed.reference) {
      let seen = try await client.perform(request, in: directory, as: user)
      guard seen == expected else {
        throw Difference(
          description: "\(request) in \(directory) on a new node as user \(user) gave "
            + "\"\(seen)\" instead of \"\(expected)\"")
      }
    }
  }

  /// Waits until a change on the server has taken effect. Nothing else may be seen until then.
  private func settle() async throws {
    guard let (directory, before) = unnoticed.map({ ($0.directory, $0.before) }) else { return }
    mirrorChange()
    unnoticed = nil
    let after = try await view(Self.lookups, in: directory, by: bed.reference)
    for node in [0, 1] {
      try await wait(for: "node \(node) to see the change in \(directory)") {
        try await check(node, in: directory, isAmong: [before, after])
      }
    }
    try await compare(directory)
  }

  /// Waits until the peers reply from a directory's object, if the directory can have one.
  /// Otherwise a test would compare the MDS with itself.
  private func distribute(_ directory: Int) async throws {
    guard bed.variant.isPrivate || Self.isPublic("\(bed.paths.tree)/\(directory)"),
      openFiles[MountHistory.writer][directory] == nil, !writtenByOldMDS.contains(directory)
    else { return }
    for node in [0, 1] {
      try await wait(for: "peer \(node) to list \(directory) by itself") {
        let before = try await bed.forwardedCalls(of: node)
        _ = try await bed.clients[node].tested.perform(.list, in: directory, as: 0)
        // A directory need not fit into tiny tables.
        return try await bed.forwardedCalls(of: node) == before || bed.variant == .tinyTables
      }
    }
  }

  private func wait(for event: String, seconds: Int = 60, until condition: () async throws -> Bool)
    async throws
  {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while try await !condition() {
      guard .now < deadline else { throw Difference(description: "no end of waiting for \(event)") }
      try await Task.sleep(for: .milliseconds(20))
    }
  }

  private static func isPublic(_ path: String) -> Bool {
    status(path).st_mode & 0o555 == 0o555
      && clinux_getxattr(path, "system.posix_acl_access", nil, 0) < 0
  }

  private static func status(_ path: String) -> stat {
    var status = stat()
    stat(path, &status)
    return status
  }
}
