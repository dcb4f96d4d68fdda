import ArgumentParser
import Benchmarks
import Commands
import Terminal

/// The options that define a storm.
struct StormOptions: ParsableArguments {
  @Option(help: "The number of peers, each with one reader: 1 to 128.")
  var peers = 16

  @Option(help: "The bandwidth of every node's link, including the MDS's, in each direction.")
  var rate = LinkRate(bitsPerSecond: 100_000_000)

  @Option(
    help: ArgumentHelp(
      "How long a packet may be queued on a link before it is dropped, in milliseconds.",
      valueName: "ms"))
  var queue = 25

  @Option(
    help: ArgumentHelp(
      "Send single frames with this MTU, which costs more CPU time than offloaded segments.",
      valueName: "bytes"))
  var mtu: Int?

  @Option(
    name: .long,
    help: ArgumentHelp(
      "The nodes' TCP congestion control. reno is available everywhere and behaves like cubic "
        + "on links with latency this low. The system default varies between machines.",
      valueName: "name"))
  var congestionControl = "reno"

  @Option(
    help: ArgumentHelp(
      "The files to read: random, library, or a directory, which is not modified. "
        + "(default: random)"),
    transform: { (text: String) throws -> FileSource in
      guard let source = FileSource(text) else {
        throw ValidationError("expected random, library or a path with a slash, such as ./\(text)")
      }
      return source
    })
  var files: FileSource = .random

  @Option(help: "The maximum total size of the files, in MiB.")
  var megabytes = 256

  @Option(
    help: "File sizes for --files random, such as 4x16MiB,100x64KiB. (default: 16 MiB each)",
    transform: { (text: String) throws -> FileSizes in
      guard let sizes = FileSizes(text) else {
        throw ValidationError(
          "expected counts and sizes above zero, such as 4x16MiB,100x64KiB, for at most "
            + "\(FileSizes.countLimit) files")
      }
      return sizes
    })
  var sizes: FileSizes?

  @Option(
    help: """
      When readers start: barrier, stagger:SECONDS, rolling:SECONDS (each peer joins when its \
      reader starts) or late.
      """)
  var pattern = ArrivalPattern.barrier

  @Option(help: "The number of racks. The MDS is in the first; peers are spread evenly.")
  var racks = 1

  @Option(help: "The bandwidth of the links between racks, in each direction.")
  var rackRate = LinkRate(bitsPerSecond: 100_000_000)

  @Option(
    help: ArgumentHelp(
      "Limit one peer's link until the other readers have finished, such as 3=10mbit.",
      valueName: "peer=rate"))
  var slow: [PeerRate] = []

  @Option(help: ArgumentHelp("The same, for only what the peer sends.", valueName: "peer=rate"))
  var slowUplink: [PeerRate] = []

  @Option(help: ArgumentHelp("The same, for only what the peer receives.", valueName: "peer=rate"))
  var slowDownlink: [PeerRate] = []

  @Option(
    help: ArgumentHelp(
      "Drop this fraction of the packets to and from a peer, such as 3@0.1. Needs nftables.",
      valueName: "peer@fraction"))
  var lossy: [PeerFault] = []

  @Option(
    help: ArgumentHelp(
      "Make the slow and lossy links alternate between working well and badly for this long.",
      valueName: "seconds"))
  var intermittent: Double?

  @Option(
    help: ArgumentHelp(
      "Kill a peer once this fraction of all data is read, such as 3@0.5.",
      valueName: "peer@fraction"))
  var kill: [PeerFault] = []

  @Option(
    help: ArgumentHelp(
      "Pause a peer (SIGSTOP) once this fraction of all data is read. It resumes at the end.",
      valueName: "peer@fraction"))
  var stop: [PeerFault] = []

  @Option(help: "The number of busy loops that compete for the CPUs of each peer: 0 to 16.")
  var busyLoops = 0

  @Option(help: "The size of each READ: a power of two from 4KiB to 1MiB.")
  var readBytes = ByteCount(128 << 10)

  @Option(help: "The number of READs in flight per file.")
  var readAhead = 4

  @Option(help: "The number of files that a reader reads concurrently.")
  var openFiles = 1

  @Option(help: "The seed for random files, client identities and the readers' start order.")
  var seed: UInt64 = 1

  @Option(
    help: ArgumentHelp(
      "A setting for the metadata server, such as lease_seconds=20.", valueName: "key=value"))
  var configMds: [ConfigurationLine] = []

  @Option(
    help: ArgumentHelp(
      "A setting for the peers, such as cache.block_bytes=128KiB.", valueName: "key=value"))
  var configPeer: [ConfigurationLine] = []

  @Option(help: "The p2pnfsd of another build, to run instead of this build's.")
  var daemon: String?

  @Option(help: "Measure the idle peers for this many seconds, half a minute after the storm.")
  var idle = 0

  @Flag(help: "After each run, wait for the diagnosis and list the culprits that the MDS names.")
  var culprits = false

  @Option(help: "Fail if no reader makes progress for this many seconds.")
  var stallTimeout = 60

  func limit(_ rate: LinkRate) -> StormNetwork.Limit {
    StormNetwork.Limit(rate: rate, queueMilliseconds: queue, mtu: mtu)
  }

  func validate() throws {
    try check("peers", peers, 1...128)
    try check("busy-loops", busyLoops, 0...16)
    try check("idle", idle, 0...3600)
    try check("queue", queue, 1...10_000)
    try check("mtu", mtu ?? 1500, 1280...9216)
    guard congestionControl.wholeMatch(of: /[a-z0-9_]+/) != nil else {
      throw ValidationError(
        "--congestion-control: invalid value '\(congestionControl)', expected a name such as reno")
    }
    try check("megabytes", megabytes, 1...1 << 20)
    try check("racks", racks, 1...min(peers, 16))
    try check("read-ahead", readAhead, 1...256)
    try check("open-files", openFiles, 1...64)
    try check("stall-timeout", stallTimeout, 1...86_400)
    guard readBytes.bytes.nonzeroBitCount == 1, (4 << 10...1 << 20).contains(readBytes.bytes)
    else {
      throw ValidationError(
        "--read-bytes: invalid value \(readBytes.bytes), expected a power of two from 4KiB to 1MiB")
    }
    guard blockBytes.nonzeroBitCount == 1, (64 << 10...1 << 20).contains(blockBytes) else {
      throw ValidationError(
        "--config-peer: cache.block_bytes must be a power of two from 64KiB to 1MiB")
    }
    guard (0.1...3600).contains(intermittent ?? 1) else {
      throw ValidationError("--intermittent: expected 0.1 to 3600 seconds")
    }
    let faulty = slowPeers + kill.map(\.peer) + stop.map(\.peer)
    guard faulty.allSatisfy({ $0 <= peers }) else {
      throw ValidationError("--slow, --kill, --stop: expected a peer from 1 to \(peers)")
    }
    guard Set(faulty).count == faulty.count else {
      throw ValidationError("--slow, --kill, --stop: each peer can have only one fault")
    }
    guard pattern != .late || !faulty.contains(peers) else {
      throw ValidationError("--pattern late: the last peer joins late and cannot have a fault")
    }
    guard pattern != .late || peers > 1 else {
      throw ValidationError("--pattern late: expected at least two peers")
    }
    guard faulty.count < peers else {
      throw ValidationError("--slow, --kill, --stop: at least one peer must have no fault")
    }
  }

  /// The size of the peers' cache blocks, or 0 if its override is not a size.
  var blockBytes: Int { configPeer.byteCount("cache.block_bytes", standard: 256 << 10) ?? 0 }

  /// The numbers of the peers whose links are slow or lossy.
  var slowPeers: [Int] { (slow + slowUplink + slowDownlink).map(\.peer) + lossy.map(\.peer) }

  /// Returns the fault, if any, that is injected into a peer.
  /// - Parameter number: the peer number, starting at 1.
  func fate(of number: Int) -> StormMeasurement.Fate {
    if kill.contains(where: { $0.peer == number }) { return .killed }
    if stop.contains(where: { $0.peer == number }) { return .stopped }
    if slowPeers.contains(number) { return .slow }
    if pattern == .late, number == peers { return .late }
    return .unharmed
  }

  /// Returns the bandwidth of a peer's link while its fault lasts.
  func rates(of number: Int) -> (up: LinkRate, down: LinkRate) {
    func rate(in limits: [PeerRate]) -> LinkRate {
      (slow + limits).first { $0.peer == number }?.rate ?? self.rate
    }
    return (rate(in: slowUplink), rate(in: slowDownlink))
  }

  /// Returns a rack's name for configuration files, or nil if there is only one rack.
  func rackName(_ rack: Int) -> String? { racks > 1 ? "rack\(rack)" : nil }

  /// Returns a peer's rack number, starting at 1. Consecutive peers share a rack.
  func rack(of number: Int) -> Int { (number - 1) * racks / peers + 1 }

  /// Descriptions of the injected faults.
  var faults: [String] {
    let links = [
      slow.map { "peer \($0.peer) at \($0.rate)" },
      slowUplink.map { "peer \($0.peer) sends at \($0.rate)" },
      slowDownlink.map { "peer \($0.peer) receives at \($0.rate)" },
      lossy.map { "peer \($0.peer) loses \(Text.number($0.fraction)) of its packets" },
    ]
    let period = intermittent.map { " for \(Text.number($0)) s at a time" } ?? ""
    return links.joined().map { $0 + period }
      + kill.map { "peer \($0.peer) killed at \(Text.number($0.fraction))" }
      + stop.map { "peer \($0.peer) stopped at \(Text.number($0.fraction))" }
      + (busyLoops > 0 ? ["\(busyLoops) busy loops for each peer"] : [])
  }
}
