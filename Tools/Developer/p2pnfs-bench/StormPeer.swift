import Benchmarks
import Foundation
import Lab
import LoadGenerator
import Synchronization
import Terminal

/// One node of a storm, with its peer and its reader.
final class StormPeer: Sendable {
  private struct State {
    var reader: Daemon?
    var startSeconds = 0.0
    var baseline: [String: Int] = [:]
    var baselineCPUSeconds = 0.0
    /// The daemon's CPU time at the last sample. It cannot be read after the daemon is killed.
    var cpuSeconds = 0.0
    var counters: [String: Int] = [:]
    var idleBytes: Int?
    var peakBytes = 0
  }

  /// The peer number, starting at 1.
  let number: Int
  /// The rack number, starting at 1.
  let rack: Int
  let server: Cluster.Server<PeerConfiguration>
  let rate: LinkRate
  let fate: StormMeasurement.Fate
  /// The value of `cache.memory_bytes`, or nil if its override is not a size.
  private let memoryTierBytes: Int?
  private let state = Mutex(State())

  init(_ server: Cluster.Server<PeerConfiguration>, number: Int, _ options: StormOptions) {
    self.server = server
    self.number = number
    rack = options.rack(of: number)
    rate = options.rates(of: number).down
    fate = options.fate(of: number)
    memoryTierBytes = options.configPeer.byteCount(
      "cache.memory_bytes", standard: server.configuration.cache.memoryBytes)
  }

  var node: Node { server.node }
  var name: String { node.name }
  private var directory: String { node.network.directory }
  private var startPath: String { "\(directory)/start-\(name)" }
  private var progressPath: String { "\(directory)/progress-\(name)" }

  var daemon: Daemon? { try? server.daemon }
  var reader: Daemon? { state.withLock { $0.reader } }
  var startSeconds: Double { state.withLock { $0.startSeconds } }

  /// Starts the peer.
  func join() async throws {
    let idleBytes = ServerProcess(pid: try await server.start().pid).residentBytes
    state.withLock { $0.idleBytes = idleBytes }
  }

  /// Starts the reader, which mounts and waits.
  func mount(_ plan: (StormPeer) -> ReaderPlan, program: String) async throws {
    var plan = plan(self)
    plan.startPath = startPath
    plan.progressPath = progressPath
    let path = "\(directory)/plan-\(name).json"
    try JSONEncoder().encode(plan).write(to: URL(filePath: path))
    let reader = try await Daemon.start(
      "reader-\(name)", on: node, command: server.prefix + [program, "reader", path])
    state.withLock { $0.reader = reader }
  }

  /// Starts programs that use the peer's CPUs until the network is removed.
  func startBusyLoops(_ count: Int) async throws {
    let loop = ["sh", "-c", "echo ready role=loop; while :; do :; done"]
    for index in 0..<count {
      _ = try await Daemon.start("loop\(index)-\(name)", on: node, command: server.prefix + loop)
    }
  }

  /// Tells the reader when to start.
  /// - Parameters:
  ///   - nanoseconds: the start time on the monotonic clock, preferably slightly in the future.
  ///   - startSeconds: the same time, relative to the first reader's start.
  func begin(at nanoseconds: UInt64, startSeconds: Double) throws {
    state.withLock { $0.startSeconds = startSeconds }
    try Data("\(nanoseconds)".utf8).write(to: URL(filePath: startPath), options: .atomic)
  }

  /// The reader's progress.
  var progress: ReaderProgress {
    guard let text = try? String(contentsOfFile: progressPath, encoding: .utf8) else {
      return ReaderProgress()
    }
    var progress = ReaderProgress(text) ?? ReaderProgress()
    // The reader prints its results shortly after it finishes.
    if progress.isFinished, result == nil { progress.isFinished = false }
    return progress
  }

  /// - Throws: `LabError` with the tail of the log if the reader exited early.
  func checkReader() throws {
    guard let reader, !reader.isRunning else { return }
    throw LabError("the reader on \(name) exited early", logTail: reader.logTail)
  }

  /// The results that the reader printed as JSON, or nil if there are none yet.
  private var result: ReaderResult? {
    guard let path = reader?.logPath, let text = try? String(contentsOfFile: path, encoding: .utf8)
    else { return nil }
    let line = text.split(separator: "\n").last { $0.hasPrefix("{") }
    return line.flatMap { try? JSONDecoder().decode(ReaderResult.self, from: Data($0.utf8)) }
  }

  /// Saves the daemon's counters before the run.
  func recordBaseline() async {
    guard let daemon else { return }
    let counters = await Self.counters(of: daemon)
    let cpuSeconds = (try? daemon.cpuSeconds()) ?? 0
    state.withLock { state in
      state.baseline = counters
      state.baselineCPUSeconds = cpuSeconds
    }
  }

  /// Saves the daemon's final counters, unless it is dead or paused and cannot respond.
  func recordEnd() async {
    guard let daemon else { return }
    let cpuSeconds = (try? daemon.cpuSeconds()) ?? 0
    if cpuSeconds > 0 { state.withLock { $0.cpuSeconds = cpuSeconds } }
    let peakBytes = ServerProcess(pid: daemon.pid).peakBytes
    state.withLock { $0.peakBytes = max($0.peakBytes, peakBytes) }
    guard daemon.isRunning, fate != .stopped else { return }
    let counters = await Self.counters(of: daemon)
    state.withLock { $0.counters = counters }
  }

  func measurement(interface: InterfaceTable.Counters) -> StormMeasurement.Peer {
    let result = result
    return state.withLock { state in
      var peer = StormMeasurement.Peer(
        name: name, rack: rack, linkRate: rate.bitsPerSecond, fate: fate,
        startSeconds: state.startSeconds, reader: result, interface: interface,
        counters: Self.difference(state.counters, state.baseline),
        cpuSeconds: max(0, state.cpuSeconds - state.baselineCPUSeconds))
      peer.idleBytes = state.idleBytes
      if let tierBytes = memoryTierBytes, state.peakBytes > 0 {
        peer.overheadBytes = max(0, state.peakBytes - tierBytes)
      }
      return peer
    }
  }

  /// The part of the status document that all builds share.
  private struct Status: Decodable { var counters: [String: Int] }

  static func counters(of daemon: Daemon) async -> [String: Int] {
    (try? await daemon.status(as: Status.self))?.counters ?? [:]
  }

  static func difference(_ later: [String: Int], _ earlier: [String: Int]) -> [String: Int] {
    later.reduce(into: [:]) { $0[$1.key] = $1.value - (earlier[$1.key] ?? 0) }
  }
}
