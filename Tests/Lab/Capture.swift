import Foundation
import Glibc

/// A packet capture on an interface of a ``Node``.
public final class Capture: Sendable {
  /// The pcapng file.
  public let path: String

  private let process: ChildProcess
  private let logPath: String
  private let node: Node

  /// The tshark filter for the datagram that marks the end of a capture.
  static let marker = "udp.port == \(markerPort)"
  private static let markerPort: UInt16 = 9
  private static let markerText = "p2pnfs-lab: end of record"

  /// Starts a capture and waits until it is running.
  /// - Parameters:
  ///   - interface: `eth0` is the node's link; `br0` also sees traffic within the node.
  ///   - filter: a pcap filter, such as `tcp port 2049`.
  ///   - limitMiB: the file size at which the capture stops.
  /// - Throws: ``LabError`` if dumpcap (Debian package tshark) is missing or does not start.
  public static func start(
    _ name: String, on node: Node, interface: String = "eth0", filter: String? = nil,
    limitMiB: Int = 4096
  ) async throws -> Capture {
    let path = node.network.directory + "/\(name).pcapng"
    let logPath = path + ".log"
    unlink(logPath)
    var arguments = [
      "dumpcap", "-q", "-i", interface, "-w", path, "-B", "64", "-a",
      "filesize:\(limitMiB * 1024)",
    ]
    if let filter { arguments += ["-f", "(\(filter)) or udp port \(markerPort)"] }
    let command = Command(arguments, in: try node.requireNamespace())
    let process = try await ChildProcess(command, log: logPath)
    // dumpcap prints its file name once the interface is open and the filter is set.
    func isCapturing() -> Bool { Log.tail(of: logPath).contains("File:") }
    try? await eventually("dumpcap starts") { isCapturing() || !process.isRunning }
    guard isCapturing() else {
      throw LabError("dumpcap did not start capturing", logTail: Log.tail(of: logPath))
    }
    return Capture(path: path, logPath: logPath, process: process, node: node)
  }

  private init(path: String, logPath: String, process: ChildProcess, node: Node) {
    self.node = node
    self.path = path
    self.logPath = logPath
    self.process = process
  }

  /// Stops the capture and completes the file.
  /// - Returns: the numbers of packets received and dropped.
  /// - Throws: ``LabError`` if dumpcap does not exit or prints no statistics.
  @discardableResult
  public func stop() async throws -> (received: Int, dropped: Int) {
    try await mark()
    process.send(SIGINT)
    guard await process.exit(within: .seconds(20)) != nil else {
      process.send(SIGKILL, toGroup: true)
      throw LabError("dumpcap did not exit", logTail: Log.tail(of: logPath))
    }
    // `Packets received/dropped on interface 'eth0': 12/0 (pcap:0/…)`
    let log = Log.tail(of: logPath)
    for line in log.split(separator: "\n") where line.contains("received/dropped") {
      let numbers = line.split(separator: ": ").dropFirst().first?
        .split(separator: " ").first?.split(separator: "/").compactMap { Int($0) }
      if let numbers, numbers.count == 2 { return (numbers[0] - 1, numbers[1]) }
    }
    throw LabError("dumpcap printed no packet counts", logTail: log)
  }

  /// Sends a marker datagram and waits until it is in the file. When dumpcap stops, it loses the
  /// packets that the kernel has not delivered to it yet.
  private func mark() async throws {
    try await node.inside { [path] in
      let descriptor = socket(AF_INET, Int32(SOCK_DGRAM.rawValue) | 0o2000000, 0)
      guard descriptor >= 0 else { throw LabError("cannot create a UDP socket") }
      defer { Glibc.close(descriptor) }
      var yes: Int32 = 1
      setsockopt(
        descriptor, SOL_SOCKET, SO_BROADCAST, &yes, socklen_t(MemoryLayout<Int32>.size))
      var target = sockaddr_in()
      target.sin_family = sa_family_t(AF_INET)
      target.sin_port = Capture.markerPort.bigEndian
      inet_pton(AF_INET, "10.77.255.255", &target.sin_addr)
      let text = Array(Capture.markerText.utf8)
      let sent = withUnsafePointer(to: &target) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
          sendto(
            descriptor, text, text.count, 0, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
        }
      }
      guard sent == text.count else { throw LabError("cannot send the end-of-capture marker") }
      let wanted = Data(text)
      let end = ContinuousClock.now + .seconds(10)
      while ContinuousClock.now < end {
        if let handle = FileHandle(forReadingAtPath: path) {
          defer { try? handle.close() }
          let size = try handle.seekToEnd()
          try handle.seek(toOffset: size > 65536 ? size - 65536 : 0)
          if let tail = try handle.readToEnd(), tail.range(of: wanted) != nil { return }
        }
        usleep(20_000)
      }
    }
  }

  /// Decodes every packet with tshark.
  /// - Parameter ports: the TCP ports that carry RPC.
  /// - Throws: ``LabError`` if tshark is missing, fails or runs longer than `limit`.
  public func dissection(
    ports: [UInt16] = [2049], within limit: Duration = .seconds(300)
  ) async throws -> Dissection {
    try await Dissection.of(path, ports: ports, within: limit)
  }
}
