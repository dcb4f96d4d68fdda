import Foundation
import Settings
import Synchronization

/// Predicts from captured NFS traffic how much of it peers would have served.
///
/// The packets stream through memory, and nothing is written to disk.
public final class Assessor: Sendable {
  /// Where the packets come from.
  public enum Source: Sendable {
    /// Files in any format that Wireshark reads, which are merged by time.
    case files([String])
    /// A capture on a network interface, or on `any`.
    case interface(String, for: Duration)
  }

  /// How far the work has come.
  public struct Progress: Sendable {
    /// The size of the packets that have been read, in bytes.
    public var captureBytes = 0
    /// The number of NFS requests among them.
    public var requestCount = 0
  }

  private struct Control {
    var process: pid_t?
    /// When to stop, and the time of the latest packet, since 1970.
    var endSeconds = Double.infinity
    var latestSeconds = 0.0
    /// Since when the next packet has been awaited.
    var idleSince: ContinuousClock.Instant?
  }

  /// The kernel's buffer for a capture, in MiB. It holds the packets while tshark is behind.
  private static let captureBufferMiB = 128
  /// How long to wait for the last packets. The kernel passes them to dumpcap every 250 ms.
  private static let drainTime = Duration.milliseconds(750)

  private let source: Source
  private let port: UInt16
  private let server: IPAddress?
  private let control = Mutex(Control())

  /// - Parameters:
  ///   - port: the server's TCP or UDP port.
  ///   - server: the only server to assess, or nil for all that the packets show.
  public init(_ source: Source, port: UInt16 = 2049, server: IPAddress? = nil) {
    self.source = source
    self.port = port
    self.server = server
  }

  /// Stops reading packets. ``run(nodeCount:progress:)`` then assesses those that it has.
  public func stop() { stop(after: .zero) }

  /// Ends the program that supplies the packets at once. Call it before exiting early.
  public func abort() {
    control.withLock { if let process = $0.process { kill(process, SIGTERM) } }
  }

  private func stop(after time: Duration) {
    let end = Date.now.timeIntervalSince1970 + time / .seconds(1)
    control.withLock { $0.endSeconds = min($0.endSeconds, end) }
  }

  /// Ends the program that supplies the packets when it is time. dumpcap would discard those that
  /// wait in the kernel, so a capture goes on until they have been read.
  private func endSupplyWhenDue() async {
    while (try? await Task.sleep(for: .milliseconds(100))) != nil {
      let isOver = control.withLock {
        let overdue = Duration.seconds(max(0, Date.now.timeIntervalSince1970 - $0.endSeconds))
        guard overdue > .zero, let process = $0.process else { return false }
        if case .interface = source, $0.latestSeconds < $0.endSeconds {
          guard min(overdue, .now - ($0.idleSince ?? .now)) > Self.drainTime else { return false }
        }
        kill(process, SIGINT)
        return true
      }
      if isOver { return }
    }
  }

  /// Reads all packets, and returns the prediction.
  /// - Parameter nodeCount: the size of the cluster, if the packets show only some of its nodes.
  /// - Throws: ``AssessmentError`` if Wireshark's programs are missing or fail, or if the packets
  ///   have no NFS traffic.
  public func run(nodeCount: Int? = nil, progress: (Progress) -> Void = { _ in })
    async throws(AssessmentError) -> Prediction
  {
    // A missing tshark should not waste a capture.
    _ = try await Dissector().run()
    var pipeline = Pipeline(connections: Connections(port: port, server: server))
    let (program, arguments) = command
    let complaint = try await Wireshark.stream(program, arguments) { process, output in
      control.withLock { $0.process = process }
      defer { control.withLock { $0.process = nil } }
      let timer = Task { await endSupplyWhenDue() }
      defer { timer.cancel() }
      for try await buffer in output {
        control.withLock { $0.idleSince = nil }
        if case .interface(_, let duration) = source { stop(after: duration) }
        try buffer.withUnsafeBytes { try pipeline.add($0) }
        try await pipeline.decode()
        progress(pipeline.progress)
        control.withLock {
          $0.latestSeconds = pipeline.latestSeconds
          $0.idleSince = .now
        }
      }
    }
    var coverage = try await pipeline.finish()
    let isDue = control.withLock { $0.endSeconds <= Date.now.timeIntervalSince1970 }
    if let complaint, coverage.packets == 0 { throw complaint }
    switch (source, isDue, complaint) {
    case (.interface, false, _):
      coverage.earlyEnd = complaint?.description ?? "dumpcap has stopped."
    case (.files, true, .some): coverage.earlyEnd = "it was interrupted."
    case (.files, false, let complaint?):
      coverage.earlyEnd = "\(complaint) 'editcap FILE COPY' repairs a file that was cut short."
    default: break
    }
    guard coverage.packets > 0 else {
      throw AssessmentError(
        "the capture has no NFS traffic on port \(port)"
          + (server.map { " of \($0)" } ?? "")
          + ". Capture while a job runs, and check --server and --port. NFS over RDMA, IPsec or a "
          + "tunnel is not visible.")
    }
    return Prediction(pipeline.model, coverage, clusterSize: nodeCount)
  }

  private var command: (program: String, arguments: [String]) {
    switch source {
    case .files(let paths):
      return ("mergecap", ["-F", "pcapng", "-w", "-", "--"] + paths)
    case .interface(let name, let duration):
      let filter = "port \(port)" + (server.map { " and host \($0)" } ?? "")
      // dumpcap ends by itself in case this process is killed.
      let limit = "duration:\(duration.components.seconds + 60)"
      return (
        "dumpcap",
        ["-q", "-i", name, "-f", filter, "-B", "\(Self.captureBufferMiB)", "-a", limit, "-w", "-"]
      )
    }
  }
}

/// The stages from packets to the model. tshark decodes one batch while the next one is collected.
private struct Pipeline {
  var connections: Connections
  private(set) var model = LoadModel()
  private(set) var progress = Assessor.Progress()
  private(set) var latestSeconds = 0.0

  private var reader = PacketReader()
  private var batch = Dissector()
  private var decoding: Task<Result<Dissector.Result, AssessmentError>, Never>?
  private var unreadable = Load()
  private var encrypted = Load()
  private var partlyDecodedReplies = 0
  private var cutListings = 0
  private var layouts = 0

  init(connections: Connections) { self.connections = connections }

  mutating func add(_ bytes: UnsafeRawBufferPointer) throws(AssessmentError) {
    progress.captureBytes += bytes.count
    for packet in try reader.packets(after: bytes) {
      latestSeconds = packet.seconds
      connections.add(packet)
    }
  }

  /// Moves the complete exchanges to the batch, and starts tshark whenever that is full.
  mutating func decode() async throws(AssessmentError) {
    for complete in exchange(&connections.exchanges, with: []) {
      progress.requestCount += 1
      batch.add(complete)
      if batch.isFull { try await startBatch() }
    }
  }

  mutating func finish() async throws(AssessmentError) -> Coverage {
    connections.finish(at: latestSeconds)
    try await decode()
    while decoding != nil || !batch.isEmpty { try await startBatch() }
    var coverage = connections.coverage
    coverage.droppedPackets = reader.droppedCount
    coverage.unreadable += unreadable
    coverage.encrypted += encrypted
    coverage.partlyDecodedReplies = partlyDecodedReplies
    coverage.cutListings = cutListings
    coverage.layouts = layouts
    return coverage
  }

  /// Waits for the previous batch, starts the current one, and adds the previous one to the model.
  private mutating func startBatch() async throws(AssessmentError) {
    let previous = try await decoding?.value.get()
    let next = exchange(&batch, with: Dissector())
    decoding =
      next.isEmpty
      ? nil
      : Task {
        do throws(AssessmentError) {
          return .success(try await next.run())
        } catch {
          return .failure(error)
        }
      }
    guard let previous else { return }
    unreadable += previous.unreadable
    encrypted += previous.encrypted
    partlyDecodedReplies += previous.partlyDecodedReplies
    cutListings += previous.cutListings
    layouts += previous.calls.count(where: \.hasLayout)
    for call in previous.calls { model.add(call) }
  }
}
