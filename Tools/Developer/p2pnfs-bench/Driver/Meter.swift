import Lab
import NFSv4

/// Reads the counters of a test bed before and after a run.
///
/// Reading ``Calls`` costs the daemons CPU time, so the caller reads ``Usage`` between those
/// readings.
struct Meter {
  /// The counters of requests.
  struct Calls {
    /// The metrics of the MDS, and of the peer on the last node that runs.
    fileprivate var mds: Counts
    fileprivate var peer: Counts
    fileprivate var clientRequests: Double = 0
  }

  /// The counters of CPU time and bytes.
  struct Usage {
    fileprivate var mdsSeconds: Double
    fileprivate var peerSeconds: Double
    fileprivate var origin: InterfaceCounters
    fileprivate var node: InterfaceCounters
    fileprivate var clientBytes: Double = 0
    fileprivate var clientOperations: Counts = [:]
  }

  let bed: TestBed
  let daemons: TestBed.Daemons
  /// The indices of the nodes that run.
  let nodes: Range<Int>
  /// The clients whose own counters are read. They have a mount whenever ``Usage`` is read.
  let guests: [Guest]

  private var peer: Daemon? { daemons.peers.isEmpty ? nil : daemons.peers[nodes.upperBound - 1] }

  /// Reads the counters of requests, and forgets the RPCs that the server's link has seen.
  func readCalls() async throws -> Calls {
    var calls: Calls = try await Calls(
      mds: daemons.mds?.series() ?? [:], peer: peer?.series() ?? [:])
    for guest in guests {
      let text: String = try await guest.check(
        "busybox awk '/^rpc/ { printf $2 }' /proc/net/rpc/nfs")
      guard let count = Double(text) else { throw LabError("not a count of requests: \(text)") }
      calls.clientRequests += count
    }
    try bed.originLog.take()
    return calls
  }

  func readUsage() async throws -> Usage {
    var usage: Usage = try await Usage(
      mdsSeconds: daemons.mds?.cpuSeconds() ?? 0,
      peerSeconds: (daemons.peers + daemons.floors).map { try $0.cpuSeconds() }.reduce(0, +),
      origin: bed.origin.counters(), node: bed.nodes[nodes.upperBound - 1].counters())
    for guest in guests {
      usage.clientBytes += Double(try await guest.counters().receivedBytes)
      let counts: Counts = try await guest.operationCounts().mapValues { Double($0) }
      usage.clientOperations.merge(counts, uniquingKeysWith: +)
    }
    return usage
  }

  /// Records the CPU times and bytes since an earlier reading.
  func record(since start: Usage, in run: inout Run) async throws {
    let end: Usage = try await readUsage()
    let link: InterfaceCounters = end.origin - start.origin
    run.sentBytes = Double(link.sentBytes / UInt64(nodes.count))
    run.receivedBytes = Double(link.receivedBytes / UInt64(nodes.count))
    run.drawnBytes = Double((end.node - start.node).receivedBytes)
    run.peakBytes = try daemons.mds.map { Double(try $0.residentBytes(atPeak: true)) }
    run.peerPeakBytes = try peer.map { Double(try $0.residentBytes(atPeak: true)) }
    if daemons.mds != nil { run.mdsCPUSeconds = perNode(end.mdsSeconds - start.mdsSeconds) }
    if !(daemons.peers + daemons.floors).isEmpty {
      run.peerCPUSeconds = perNode(end.peerSeconds - start.peerSeconds)
    }
    guard !guests.isEmpty else { return }
    run.clientReceivedBytes = perNode(end.clientBytes - start.clientBytes)
    run.clientOperations = perNode(end.clientOperations.growth(since: start.clientOperations))
  }

  /// Records the requests since an earlier reading.
  /// - Returns: the RPCs on the server's link, if it is observed.
  func record(since start: Calls, in run: inout Run) async throws -> [ObservedCall] {
    let traffic: RPCLog.Traffic = try bed.originLog.take()
    let end: Calls = try await readCalls()
    let mds: Counts = end.mds.growth(since: start.mds)
    var operations: Counts = [:]
    var files: Set<NfsFh4> = []
    var readBytes: Int = 0
    for call in traffic.calls {
      let name: String = call.name
      operations[name, default: 0] += 1
      guard name == "READ" || name == "READ_PLUS", let file = call.handle else { continue }
      files.insert(file)
      readBytes += Int(
        call.arguments(of: READ.self)?.count ?? call.arguments(of: READ_PLUS.self)?.count ?? 0)
    }
    // The calls of members are encrypted, so their numbers come from the MDS's counters.
    for (key, count) in mds {
      guard let match = key.wholeMatch(of: /p2pnfs_member_calls_\w+_total\{procedure="(\w+)"\}/)
      else { continue }
      operations["member \(match.1)", default: 0] += count
    }
    run.operations = perNode(operations)
    run.datagrams = perNode(Double(traffic.datagramCount))
    run.filesRead = files.count
    run.readBytes = Double(readBytes / nodes.count)
    if !guests.isEmpty { run.requests = perNode(end.clientRequests - start.clientRequests) }
    let compounds: Double = mds.filter { $0.key.contains("compounds_total") }.sum()
    run.serverRequests = daemons.mds == nil ? run.requests : perNode(compounds)
    if peer != nil {
      let growth: Counts = end.peer.growth(since: start.peer)
      run.peer = PeerTraffic(growth)
      run.peerRequests = growth.sum("p2pnfs_member_calls_sent_total")
    }
    return traffic.calls
  }

  private func perNode(_ total: Double) -> Double { total / Double(nodes.count) }

  private func perNode(_ totals: Counts) -> Counts {
    totals.filter { $0.value != 0 }.mapValues { perNode($0) }
  }
}
