import Foundation
import Glibc
import NIOCore
import Synchronization

/// A delay line in a ``Node``'s link. It can also limit the rate, lose packets and cut the link,
/// and it shows every Ethernet frame to an observer.
///
/// Unlike a ``Capture``, it cannot miss a frame that was delivered, and it works on kernels without
/// netem. Each direction is a queue that holds whatever is in flight, so the delay does not limit
/// throughput. Offloads are preserved unless packets are lost, so a frame holds up to 64 KiB. The
/// link ends when the last reference is released.
///
/// Each side has a logical clock. A TCP segment with data leaves with its side's count plus one,
/// and raises the other side's count to that when it arrives. Half of the growth is the longest
/// chain of round trips, however busy the machine is.
public final class Wiretap: Sendable {
  /// The properties of the link, which apply to each direction.
  public struct Conditions: Sendable, Equatable, Encodable {
    /// The time that the link adds to a round trip, half of it in each direction.
    public var roundTripMilliseconds: Double
    /// The rate, or nil for none. A packet is dropped if it would have to wait for longer than a
    /// round trip, and for longer than 50 ms.
    public var megabitsPerSecond: Int?
    /// The share of IP packets of up to 1,500 bytes that are lost, from 0 to 100.
    public var lossPercent: Double

    public init(
      roundTripMilliseconds: Double = 0, megabitsPerSecond: Int? = nil, lossPercent: Double = 0
    ) {
      self.roundTripMilliseconds = roundTripMilliseconds
      self.megabitsPerSecond = megabitsPerSecond
      self.lossPercent = lossPercent
    }
  }

  /// What has crossed the link.
  public struct Totals: Sendable {
    /// The later of the two logical clocks.
    public var clock = 0
    /// The bytes delivered in both directions, with the headers of 1,500-byte packets.
    public var bytes = 0

    /// The length of the longest chain of round trips.
    public var roundTrips: Int { (clock + 1) / 2 }

    public static func - (later: Self, earlier: Self) -> Self {
      Self(clock: later.clock - earlier.clock, bytes: later.bytes - earlier.bytes)
    }
  }

  /// Receives a frame that will be delivered.
  public typealias Observer = @Sendable (_ frame: ArraySlice<UInt8>) -> Void

  private struct State {
    var conditions = Conditions()
    var isCut = false
    var isClosed = false
    /// The logical clock of each side.
    var clocks = [0, 0]
    var bytes = 0
  }

  /// The state that the threads share. They must not keep the wiretap itself alive.
  private final class Shared: Sendable {
    let state = Mutex(State())
  }

  /// A tap device, which exists until its descriptor is closed.
  private final class Tap: Sendable {
    let descriptor: Int32

    init(_ name: String) throws {
      let setInterface: UInt = 0x4004_54ca
      descriptor = open("/dev/net/tun", O_RDWR | O_CLOEXEC | O_NONBLOCK)
      // struct ifreq, with the flags IFF_TAP, IFF_NO_PI and IFF_VNET_HDR.
      var request = Array(name.utf8) + [UInt8](repeating: 0, count: 40 - name.utf8.count)
      request.withUnsafeMutableBytes {
        $0.storeBytes(of: 0x5002, toByteOffset: 16, as: UInt16.self)
      }
      guard ioctl(descriptor, setInterface, &request) == 0, setOffloads(segmentation: true) else {
        throw LabError("cannot create a tap device: \(String(cString: strerror(errno)))")
      }
    }

    /// Without segmentation offload, the kernel splits large frames before they can be read.
    @discardableResult
    func setOffloads(segmentation: Bool) -> Bool {
      let setOffload: UInt = 0x4004_54d0
      let checksum: Int32 = 1
      return ioctl(descriptor, setOffload, checksum | (segmentation ? 2 : 0)) == 0
    }

    deinit { close(descriptor) }
  }

  private let shared = Shared()
  private let taps: [Tap]

  /// Inserts the line, without any delay. Do this before the node sends anything, and only once.
  /// - Parameter observer: called on one thread per direction.
  /// - Throws: ``LabError`` if the tap devices cannot be created or linked.
  public init(on node: Node, observer: Observer? = nil) async throws {
    let namespace = node.network.switchNamespace
    let port = node.port
    taps = try await Network.inside(namespace) { [try Tap(port + "in"), try Tap(port + "out")] }
    // Linux 7.3 refuses a longer queue.
    try await node.network.ip(
      namespace, "link add \(port)br up type bridge", "link set \(port) master \(port)br",
      "link set \(port)in master \(port)br txqueuelen 32767 up",
      "link set \(port)out master br0 txqueuelen 32767 up")
    for side in 0...1 {
      Thread.detachNewThread { [shared, taps] in
        var direction = Direction(
          side: side, source: taps[side], target: taps[1 - side], shared: shared, observer: observer
        )
        direction.run()
      }
    }
  }

  deinit { shared.state.withLock { $0.isClosed = true } }

  /// The conditions for frames that enter the line from now on.
  public var conditions: Conditions {
    get { shared.state.withLock { $0.conditions } }
    set {
      for tap in taps { tap.setOffloads(segmentation: newValue.lossPercent == 0) }
      shared.state.withLock { $0.conditions = newValue }
    }
  }

  /// Whether all IP packets are dropped. ARP still works, so senders get no error, as when a link
  /// behind a router fails.
  public var isCut: Bool {
    get { shared.state.withLock { $0.isCut } }
    set { shared.state.withLock { $0.isCut = newValue } }
  }

  /// The totals since the line was inserted.
  public var totals: Totals {
    shared.state.withLock { Totals(clock: max($0.clocks[0], $0.clocks[1]), bytes: $0.bytes) }
  }

  /// The frames on their way from one side to the other. One thread reads and delivers them.
  private struct Direction {
    private struct Frame {
      var bytes: [UInt8]
      var wireBytes: Int
      /// The logical time, or 0 for a frame without TCP data.
      var clock: Int
      var due: ContinuousClock.Instant
    }

    /// The size of `struct virtio_net_hdr`, which precedes each frame.
    private static let prefixBytes = 10
    private static let bufferBytes = 1 << 17

    let side: Int
    let source: Tap
    let target: Tap
    let shared: Shared
    let observer: Observer?
    private var queue = CircularBuffer<Frame>()
    /// When a link with a limited rate has sent all that it has accepted.
    private var freeAt = ContinuousClock.now

    init(side: Int, source: Tap, target: Tap, shared: Shared, observer: Observer?) {
      self.side = side
      self.source = source
      self.target = target
      self.shared = shared
      self.observer = observer
    }

    mutating func run() {
      Sockets.makeThreadPunctual()
      var buffer = [UInt8](repeating: 0, count: Self.bufferBytes)
      while !shared.state.withLock({ $0.isClosed }) {
        while let due = queue.first?.due, due <= .now { deliver(queue.removeFirst()) }
        let count = read(source.descriptor, &buffer, Self.bufferBytes)
        if count > Self.prefixBytes {
          accept(
            buffer.withUnsafeBufferPointer { Array(UnsafeBufferPointer(rebasing: $0[..<count])) })
        } else if count < 0, errno == EAGAIN || errno == EINTR {
          let wait = queue.first.map { $0.due - .now } ?? .milliseconds(500)
          Sockets.waitUntilReadable(source.descriptor, atMost: wait)
        } else {
          return
        }
      }
    }

    private mutating func accept(_ bytes: [UInt8]) {
      let now = ContinuousClock.now
      let (conditions, isCut, count) = shared.state.withLock {
        ($0.conditions, $0.isCut, $0.clocks[side])
      }
      let dataBytes = Self.tcpDataBytes(in: bytes)
      if dataBytes != nil {
        let loss = conditions.lossPercent
        if isCut || loss > 0 && Double.random(in: 0..<100) < loss { return }
      }
      // On a real link, each 1,448 bytes of data have 66 bytes of headers.
      let wireBytes = bytes.count - Self.prefixBytes + ((dataBytes ?? 0) - 1) / 1448 * 66
      let roundTrip = Duration.milliseconds(conditions.roundTripMilliseconds)
      freeAt = max(freeAt, now)
      if let rate = conditions.megabitsPerSecond {
        guard freeAt - now <= max(roundTrip, .milliseconds(50)) else { return }
        freeAt += .nanoseconds(wireBytes * 8000 / rate)
      }
      let clock = dataBytes ?? 0 > 0 ? count + 1 : 0
      observer?(bytes[Self.prefixBytes...])
      queue.append(
        Frame(bytes: bytes, wireBytes: wireBytes, clock: clock, due: freeAt + roundTrip / 2))
    }

    private func deliver(_ frame: Frame) {
      shared.state.withLock {
        $0.clocks[1 - side] = max($0.clocks[1 - side], frame.clock)
        $0.bytes += frame.wireBytes
      }
      _ = write(target.descriptor, frame.bytes, frame.bytes.count)
    }

    /// Returns the length of a frame's TCP data, or nil if the frame is not an IPv4 packet.
    private static func tcpDataBytes(in bytes: [UInt8]) -> Int? {
      let ip = prefixBytes + 14
      guard bytes.count >= ip + 20, bytes[ip - 2] == 8, bytes[ip - 1] == 0 else { return nil }
      let tcp = ip + 4 * Int(bytes[ip] & 15)
      guard bytes[ip + 9] == IPPROTO_TCP, bytes.count >= tcp + 20 else { return 0 }
      let end = ip + Int(bytes[ip + 2]) << 8 + Int(bytes[ip + 3])
      return max(0, end - tcp - 4 * Int(bytes[tcp + 12] >> 4))
    }
  }
}
