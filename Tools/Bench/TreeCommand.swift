import ArgumentParser
import Benchmarks
import Foundation
import Lab
import LoadGenerator
import NFSv4
import Synchronization
import Terminal

/// Measures the daemons' memory while a client lists a very large tree through its peer.
struct TreeCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "tree",
    abstract: "Check that memory stays bounded while a peer's mount lists millions of files.",
    discussion: """
      Lists a tree and then one large directory of an export with serve.metadata, and prints the \
      resident memory of the MDS and the peer at intervals. Files are empty, and all but the first \
      500,000 are hard links to those.
      """)

  /// The number of distinct inodes, chosen to exceed the size limit of every table in the daemons.
  private static let inodeLimit = 500_000
  private static let memoryLimitBytes = Double(1 << 30)

  @Option(help: "The number of files in the tree.")
  var files = 10_000_000

  @Option(help: "The number of files in each directory of the tree.")
  var perDirectory = 1000

  @Option(help: "The number of entries in the large directory.")
  var entries = 1_000_000

  @Option(help: "Create the files in this empty directory, such as a tmpfs, and leave them there.")
  var directory: String?

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  func validate() throws {
    try check("per-directory", perDirectory, 1...100_000)
    try check("files", files, perDirectory...1_000_000_000)
    try check("entries", entries, 1...1_000_000_000)
  }

  private var directoryCount: Int { files / perDirectory }

  func run() async throws {
    let progress = ProgressLine()
    try await report("tree", json: json, progress) { [self] in
      try await Network.temporary { try await measure(on: $0, progress) }
    }
  }

  private func measure(on network: Network, _ progress: ProgressLine) async throws -> [Figure] {
    let root = directory ?? network.directory + "/export"
    progress.note("creating the files")
    try makeFiles(in: root)
    let settled = ContinuousClock.now + .seconds(3)
    let node = try await network.node("node")
    let daemons = try await startDaemons(root: root, peerNode: node)
    try await Task.sleep(until: settled)
    let walk = TreeWalk(server: ServerAddress(host: node.address))
    let start = ContinuousClock.now
    let peaks = Mutex([0, 0])
    let sample: @Sendable () throws -> Void = {
      let sizes = try daemons.map { try $0.residentBytes() }
      peaks.withLock { $0 = zip($0, sizes).map(max) }
      progress.note(
        "\(Text.seconds((.now - start) / .seconds(1))): \(walk.fileCount) files, "
          + "MDS \(Quantity.bytes(sizes[0])), peer \(Quantity.bytes(sizes[1]))")
    }
    var figures: [Figure] = []
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        while true {
          try sample()
          try await Task.sleep(for: .seconds(5))
        }
      }
      defer { group.cancelAll() }
      for (name, count) in [("tree", directoryCount * perDirectory), ("large", entries)] {
        let (before, began) = (walk.fileCount, ContinuousClock.now)
        try await withTaskCancellationHandler {
          try await node.inside { try walk.list("env/" + name) }
        } onCancel: {
          walk.cancel()
        }
        guard walk.fileCount - before == count else {
          throw LabError("\(name) has \(count) files, but \(walk.fileCount - before) were listed")
        }
        try sample()
        let seconds = (.now - began) / .seconds(1)
        figures.append(Figure("\(name)_seconds", "time to list '\(name)'", seconds, .seconds))
      }
    }
    for (daemon, peak) in zip(daemons, peaks.withLock { $0 }) {
      figures.append(
        Figure(
          "\(daemon.name)_bytes", "peak memory, \(daemon.name)", Double(peak), .bytes,
          must: Self.memoryLimitBytes))
      let metrics = String(decoding: try await daemon.get("/metrics"), as: UTF8.self)
      for line in metrics.split(separator: "\n")
      where !line.hasPrefix("#") && line.contains(/directory_|described_|mount_(c|f|o)/) {
        progress.note("\(daemon.name): \(line)")
      }
      await daemon.kill()
    }
    return figures
  }

  /// - Returns: the MDS and the peer.
  private func startDaemons(root: String, peerNode node: Node) async throws -> [Daemon] {
    let network = node.network
    let (origin, key) = (try await network.node("origin"), try network.makeKey())
    for name in ["/state", "/cache"] { mkdir(network.directory + name, 0o700) }
    let mds = try await Daemon.start(
      "mds", on: origin,
      configuration: """
        role: mds
        listen: \(origin.address):2049
        exports:
          - path: '\(root.replacing("'", with: "''"))'
            pseudo: /env
            clients: [0.0.0.0/0]
            secure: false
            serve: {metadata: true}
        state_dir: \(network.directory)/state
        gossip: {listen: "\(origin.address):7946", key_file: \(key)}
        """)
    let peer = try await Daemon.start(
      "peer", on: node,
      configuration: """
        role: peer
        mds: \(origin.address):2049
        listen: \(node.address):2049
        cache:
          {path: \(network.directory)/cache, bytes: 1GiB, memory_bytes: 64MiB,
           free_space_floor: 64MiB}
        gossip: {listen: "\(node.address):7946", key_file: \(key)}
        """)
    try await CompareSite.untilRegistered(peer, at: mds)
    return [mds, peer]
  }

  private func makeFiles(in root: String) throws {
    let size = perDirectory
    let originals = min(directoryCount, max(1, Self.inodeLimit / size))
    @Sendable func path(_ index: Int) -> String { "\(root)/tree/\(index / 100)/\(index)" }
    let failure = Mutex(Int32(0))
    /// Creates `names` in `target`, as new files or as hard links into directory number `original`.
    @Sendable func fill(_ target: String, _ names: Range<Int>, like original: Int?) {
      let manager = FileManager.default
      try? manager.createDirectory(atPath: target, withIntermediateDirectories: true)
      let to = open(target, O_RDONLY | O_DIRECTORY)
      let from = original.map { open(path($0), O_RDONLY | O_DIRECTORY) }
      defer { for descriptor in [to, from ?? -1] where descriptor >= 0 { close(descriptor) } }
      for name in names {
        let result =
          from.map { linkat($0, String(name % size), to, String(name), 0) }
          ?? mknodat(to, String(name), S_IFREG | 0o644, 0)
        guard result == 0 else { return failure.withLock { [code = errno] in $0 = code } }
      }
    }
    DispatchQueue.concurrentPerform(iterations: originals) { fill(path($0), 0..<size, like: nil) }
    DispatchQueue.concurrentPerform(iterations: directoryCount - originals) {
      fill(path(originals + $0), 0..<size, like: $0 % originals)
    }
    for first in stride(from: 0, to: entries, by: size) {
      fill(root + "/large", first..<min(entries, first + size), like: first / size % originals)
    }
    let code = failure.withLock { $0 }
    guard code == 0 else {
      throw LabError("cannot create the files: \(String(cString: strerror(code)))")
    }
  }
}

/// A client that lists directories recursively, and looks up one name of each reply.
private final class TreeWalk: Sendable {
  private static let attributes = Bitmap4(attributes: [
    FATTR4.TYPE, FATTR4.CHANGE, FATTR4.FILEHANDLE,
  ])

  private let server: ServerAddress
  private let files = Atomic(0)
  private let isCancelled = Atomic(false)

  init(server: ServerAddress) { self.server = server }

  /// The number of files that have been listed.
  var fileCount: Int { files.load(ordering: .relaxed) }

  func cancel() { isCancelled.store(true, ordering: .relaxed) }

  /// Lists everything below a path. Blocks.
  func list(_ path: String) throws {
    let client = PlainClient(server, as: ClientIdentity(name: path, verifier: 1))
    var session = try client.session(slotCount: 1)
    var pending = [(directory: try session.lookup(path), cookie: UInt64(0))]
    while let (directory, cookie) = pending.popLast() {
      if isCancelled.load(ordering: .relaxed) { throw CancellationError() }
      let page: READDIR4resok
      do {
        page = try read(directory, after: cookie, in: session)
      } catch {
        // The peer closes the connection if its lease lapses during a call, as at a new epoch.
        session = try client.session(slotCount: 1)
        page = try read(directory, after: cookie, in: session)
      }
      if !page.eof { pending.append((directory, page.entries.last?.cookie ?? cookie)) }
      for entry in page.entries {
        let attributes = try FileAttributes(decoding: entry.attrs)
        if attributes.type == .NF4DIR, let handle = attributes.filehandle {
          pending.append((handle.detached(), 0))
        } else {
          files.add(1, ordering: .relaxed)
        }
      }
    }
  }

  private func read(
    _ directory: NfsFh4, after cookie: UInt64, in session: PlainSession
  ) throws -> READDIR4resok {
    let arguments = READDIR4args(
      cookie: cookie, cookieverf: 0, dircount: 0, maxcount: 128 << 10, attrRequest: Self.attributes)
    let page = try session.call { builder in
      builder.append(PUTFH.self, PUTFH4args(object: directory))
      builder.append(READDIR.self, arguments)
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      return try results.next(READDIR.self)
    }
    guard let name = page.entries.first?.name else { return page }
    try session.call { builder in
      builder.append(PUTFH.self, PUTFH4args(object: directory))
      builder.append(LOOKUP.self, LOOKUP4args(objname: name))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      _ = try results.next(LOOKUP.self)
    }
    return page
  }
}
