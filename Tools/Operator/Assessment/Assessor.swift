import Glibc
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
    var isStopped = false
  }

  /// The kernel's buffer for a capture, in MiB. It holds the packets while tshark is behind.
  private static let captureBufferMiB = 256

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
  public func stop() {
    control.withLock {
      $0.isStopped = true
      if let process = $0.process { kill(process, SIGINT) }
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
      if control.withLock({ $0.isStopped }) { stop() }
      for try await buffer in output {
        try buffer.withUnsafeBytes { try pipeline.add($0) }
        try await pipeline.decode()
        progress(pipeline.progress)
      }
    }
    var coverage = try await pipeline.finish()
    if let complaint {
      guard coverage.packets > 0 else { throw complaint }
      coverage.earlyEnd =
        control.withLock { $0.isStopped } ? "it was interrupted" : complaint.description
    }
    guard coverage.packets > 0 else {
      throw AssessmentError(
        "none of the \(coverage.otherPackets) packets is NFS traffic on port \(port)"
          + (server.map { " of \($0)" } ?? "")
          + ". Capture while a job runs. NFS over RDMA, IPsec or a tunnel is not visible.")
    }
    return Prediction(pipeline.model, coverage, clusterSize: nodeCount)
  }

  private var command: (program: String, arguments: [String]) {
    switch source {
    case .files(let paths):
      return ("mergecap", ["-F", "pcapng", "-w", "-", "--"] + paths)
    case .interface(let name, let duration):
      let filter = "port \(port)" + (server.map { " and host \($0)" } ?? "")
      let limit = "duration:\(max(1, duration.components.seconds))"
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

  private var reader = PacketReader()
  private var latestSeconds = 0.0
  private var batch = Dissector()
  private var decoding: Task<Result<Dissector.Result, AssessmentError>, Never>?
  private var unreadable = Load()
  private var encrypted = Load()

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
    for call in previous.calls { model.add(call) }
  }
}
