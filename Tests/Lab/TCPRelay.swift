import Foundation
import Glibc
import RPC
import Synchronization

/// A TCP proxy on a ``Node`` that can break connections or limit their bandwidth.
///
/// It breaks connections in mid-stream, losing requests on one connection and replies on the next.
/// This forces a client to retransmit requests without knowing whether they were executed.
public final class TCPRelay: Sendable {
  /// A server's link, limited in user space. All connections of the relays that use it share it.
  public final class Link: Sendable {
    /// The maximum number of bytes that one connection sends before others get their turn.
    fileprivate static let turnBytes = 16 << 10
    /// The idle time that can be made up for, which compensates for late wake-ups.
    private static let burst = Duration.milliseconds(20)

    private let bytesPerSecond: Double
    private let state = Mutex((freeAt: ContinuousClock.now, sentBytes: 0))

    /// The TCP payload that the server has sent.
    public var sentBytes: Int { state.withLock { $0.sentBytes } }

    /// - Parameter megabitsPerSecond: the limit of what the server sends; at least 1.
    public init(megabitsPerSecond: Int) { bytesPerSecond = Double(megabitsPerSecond) * 1e6 / 8 }

    /// Blocks until the link has carried `byteCount` more bytes.
    fileprivate func carry(_ byteCount: Int) {
      let time = Duration.seconds(Double(byteCount) / bytesPerSecond)
      let due = state.withLock { state in
        state.freeAt = max(state.freeAt, ContinuousClock.now - Self.burst) + time
        state.sentBytes += byteCount
        return state.freeAt
      }
      let seconds = (due - .now) / .seconds(1)
      if seconds > 0 { Thread.sleep(forTimeInterval: seconds) }
    }
  }

  /// The port on which the relay listens, at its node's address.
  public let port: UInt16

  private let left: Mutex<Int>
  private let broken = Atomic<Int>(0)
  private let listener: Int32
  private let address: String
  private let target: (address: String, port: UInt16)
  private let scale: Int
  private let link: Link?

  /// The number of connections broken so far.
  public var breakCount: Int { broken.load(ordering: .relaxed) }

  /// Starts a relay that breaks connections. It listens until the program exits or ``close()`` is
  /// called.
  /// - Parameters:
  ///   - port: the port to listen on.
  ///   - target: the port on the same node to forward connections to.
  ///   - breaks: the number of connections to break. Later ones are forwarded intact.
  ///   - scale: a multiplier for the 20 to 370 KB that a connection carries before it breaks.
  /// - Throws: ``LabError`` if it cannot listen.
  public static func start(
    on node: Node, port: UInt16, target: UInt16, breaks: Int, scale: Int = 1
  ) async throws -> TCPRelay {
    let address = node.address
    return try await node.inside {
      try TCPRelay(address, port, (address, target), breaks, scale, nil)
    }
  }

  /// Starts a relay on a free port that limits what a server sends. The server sees connections
  /// from the node's address and an unprivileged port, also on loopback.
  /// - Throws: ``LabError`` if it cannot listen.
  public static func start(on node: Node, to server: Daemon.Endpoint, over link: Link) async throws
    -> TCPRelay
  {
    let address = node.address
    return try await node.inside {
      try TCPRelay(address, 0, (server.address, server.port), 0, 1, link)
    }
  }

  private init(
    _ address: String, _ port: UInt16, _ target: (address: String, port: UInt16), _ breaks: Int,
    _ scale: Int, _ link: Link?
  ) throws {
    left = Mutex(breaks)
    self.address = address
    self.target = target
    self.scale = scale
    self.link = link
    listener = socket(AF_INET, Sockets.streamCloseOnExec, 0)
    Self.set(SOL_SOCKET, SO_REUSEADDR, to: 1, on: listener)
    guard let bound = Self.bind(listener, to: address, port: port), listen(listener, 64) == 0 else {
      throw LabError("\(address):\(port): \(String(cString: strerror(errno)))")
    }
    self.port = bound
    // A thread inherits the network namespace of the thread that creates it.
    Thread.detachNewThread { self.accept() }
  }

  /// Binds a socket and returns its port, or nil with `errno` set.
  private static func bind(_ descriptor: Int32, to address: String, port: UInt16) -> UInt16? {
    var local = sockaddr_in()
    local.sin_family = sa_family_t(AF_INET)
    local.sin_port = port.bigEndian
    inet_pton(AF_INET, address, &local.sin_addr)
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let isBound = withUnsafeMutablePointer(to: &local) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        Glibc.bind(descriptor, $0, length) == 0 && getsockname(descriptor, $0, &length) == 0
      }
    }
    return isBound ? UInt16(bigEndian: local.sin_port) : nil
  }

  private static func set(_ level: Int32, _ option: Int32, to value: Int32, on descriptor: Int32) {
    var value = value
    setsockopt(descriptor, level, option, &value, socklen_t(MemoryLayout<Int32>.size))
  }

  private func connect() throws -> Int32 {
    try ReservedPort.connect(
      toAddress: target.address, port: Int(target.port), isWanted: link == nil
    ) { descriptor in
      guard link != nil else { return }
      _ = Self.bind(descriptor, to: address, port: 0)
      // A large buffer would hide the limit from the server.
      Self.set(SOL_SOCKET, SO_RCVBUF, to: 128 << 10, on: descriptor)
    }
  }

  /// Stops accepting connections.
  public func close() { shutdown(listener, Int32(SHUT_RDWR)) }

  private func accept() {
    var number = 0
    while true {
      let client = Glibc.accept(listener, nil, nil)
      guard client >= 0 else { break }
      guard let server = try? connect() else {
        Glibc.close(client)
        continue
      }
      for end in [client, server] { Self.set(Int32(IPPROTO_TCP), TCP_NODELAY, to: 1, on: end) }
      number += 1
      let isBroken = left.withLock { left in
        left -= 1
        return left >= 0
      }
      // Vary the byte limit, so that each break falls at a different offset in a message.
      let limit = isBroken ? scale * (20_000 + number * 7_919 % 50_000 * 7) : Int.max
      let pair = Pair(client, server, breaksRequests: number % 2 == 0, limit)
      Thread.detachNewThread { pair.pass(from: client, to: server, over: nil) }
      Thread.detachNewThread {
        pair.pass(from: server, to: client, over: self.link)
        if isBroken { self.broken.wrappingAdd(1, ordering: .relaxed) }
      }
    }
    Glibc.close(listener)
  }

  /// The two sockets of a proxied connection. They are closed when both threads have finished.
  private final class Pair: Sendable {
    private let client: Int32
    private let server: Int32
    private let breaksRequests: Bool
    private let limit: Int

    init(_ client: Int32, _ server: Int32, breaksRequests: Bool, _ limit: Int) {
      self.client = client
      self.server = server
      self.breaksRequests = breaksRequests
      self.limit = limit
    }

    func pass(from: Int32, to: Int32, over link: Link?) {
      var left = (from == client) == breaksRequests ? limit : Int.max
      var buffer = [UInt8](repeating: 0, count: link == nil ? 1 << 16 : Link.turnBytes)
      while left > 0 {
        let count = recv(from, &buffer, min(buffer.count, left), 0)
        if count < 0, errno == EINTR { continue }
        guard count > 0 else { break }
        link?.carry(count)
        guard Self.sendAll(buffer[..<count], to: to) else { break }
        left -= count
      }
      // A zero linger time discards data that is still in flight.
      var now = linger(l_onoff: 1, l_linger: 0)
      for end in [client, server] {
        if left == 0 {
          setsockopt(end, SOL_SOCKET, SO_LINGER, &now, socklen_t(MemoryLayout<linger>.size))
        }
        shutdown(end, Int32(SHUT_RDWR))
      }
    }

    private static func sendAll(_ bytes: ArraySlice<UInt8>, to end: Int32) -> Bool {
      bytes.withUnsafeBytes { bytes in
        var done = 0
        while done < bytes.count {
          let count = send(
            end, bytes.baseAddress?.advanced(by: done), bytes.count - done, Int32(MSG_NOSIGNAL))
          if count < 0, errno == EINTR { continue }
          guard count > 0 else { return false }
          done += count
        }
        return true
      }
    }

    deinit {
      Glibc.close(client)
      Glibc.close(server)
    }
  }
}
