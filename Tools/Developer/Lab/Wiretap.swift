import Foundation
import Glibc
import Synchronization

/// A relay in a ``Node``'s link that shows every Ethernet frame to an observer and can delay it.
///
/// Unlike a ``Capture``, it cannot miss a frame that was delivered, and it works on kernels without
/// netem. Segmentation and checksum offloads are preserved, so a frame holds up to 64 KiB. The link
/// is cut when the last reference is released.
public final class Wiretap: Sendable {
  /// The size of `struct virtio_net_hdr`, which precedes each frame.
  private static let headerBytes = 10

  private let delay = Mutex(Duration.zero)

  /// A tap device, which exists until its descriptor is closed.
  private final class Tap: Sendable {
    let descriptor: Int32

    init(_ name: String) throws {
      let (setInterface, setOffload): (UInt, UInt) = (0x4004_54ca, 0x4004_54d0)
      descriptor = open("/dev/net/tun", O_RDWR | O_CLOEXEC)
      // struct ifreq, with the flags IFF_TAP, IFF_NO_PI and IFF_VNET_HDR.
      var request = Array(name.utf8) + [UInt8](repeating: 0, count: 40 - name.utf8.count)
      request.withUnsafeMutableBytes {
        $0.storeBytes(of: 0x5002, toByteOffset: 16, as: UInt16.self)
      }
      let checksumAndSegmentation: Int32 = 3
      guard ioctl(descriptor, setInterface, &request) == 0,
        ioctl(descriptor, setOffload, checksumAndSegmentation) == 0
      else { throw LabError("cannot create a tap device: \(String(cString: strerror(errno)))") }
    }

    deinit { close(descriptor) }
  }

  /// Inserts the relay. Do this before the node sends anything, and only once.
  /// - Parameter observer: called with each frame, on one thread per direction.
  /// - Throws: ``LabError`` if the tap devices cannot be created or linked.
  public init(on node: Node, observer: @escaping @Sendable (ArraySlice<UInt8>) -> Void) async throws
  {
    let namespace = node.network.switchNamespace
    let port = node.port
    let inner = try await Network.inside(namespace) { try Tap(port + "in") }
    let outer = try await Network.inside(namespace) { try Tap(port + "out") }
    try await node.network.ip(
      namespace, "link add \(port)br up type bridge", "link set \(port) master \(port)br",
      "link set \(port)in master \(port)br txqueuelen 10000 up",
      "link set \(port)out master br0 txqueuelen 10000 up")
    for (source, target) in [(inner, outer), (outer, inner)] {
      Thread.detachNewThread { [weak self] in
        Self.relay(from: source, to: target, observer) { self?.delay.withLock { $0 } }
      }
    }
  }

  /// Sets the time that the relay adds to a round trip, half of it in each direction.
  public func setRoundTrip(_ time: Duration) { delay.withLock { $0 = time / 2 } }

  /// Forwards frames until `delay` returns nil.
  private static func relay(
    from source: Tap, to target: Tap, _ observer: (ArraySlice<UInt8>) -> Void,
    delay: () -> Duration?
  ) {
    let delayed = DispatchQueue(label: "wiretap")
    var buffer = [UInt8](repeating: 0, count: 1 << 17)
    var wanted = pollfd(fd: source.descriptor, events: Int16(POLLIN), revents: 0)
    while delay() != nil {
      guard poll(&wanted, 1, 500) > 0 else { continue }
      let count = read(source.descriptor, &buffer, 1 << 17)
      guard count > headerBytes, let time = delay() else { return }
      let due = ContinuousClock.now + time
      observer(buffer[headerBytes..<count])
      guard time > .zero else {
        _ = write(target.descriptor, buffer, count)
        continue
      }
      delayed.async { [frame = Array(buffer[..<count])] in
        let microseconds = (due - .now) / .microseconds(1)
        if microseconds > 0 { usleep(UInt32(microseconds)) }
        _ = write(target.descriptor, frame, frame.count)
      }
    }
  }
}
