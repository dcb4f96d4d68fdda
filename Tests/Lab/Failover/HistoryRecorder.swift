import Foundation
import Glibc
import Synchronization

/// Records the operations of `p2pnfs-exercise workload`.
///
/// A worker waits for the recorder before and after each operation. The recorded interval therefore
/// contains the real one, and the checks do not depend on the guests' clocks.
final class HistoryRecorder: Sendable {
  static let port: UInt16 = 7000

  private let listener: Int32
  private let began = ContinuousClock.now
  private let recorded = Mutex(FailoverHistory())
  /// The wall-clock time of second 0, for comparing the history with logs.
  private let date = Date()

  /// Listens on ``port`` of a node until ``stop()`` is called.
  init(on node: Node) async throws {
    listener = try await node.inside {
      let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
      var address = sockaddr_in()
      address.sin_family = sa_family_t(AF_INET)
      address.sin_port = HistoryRecorder.port.bigEndian
      var generic = unsafeBitCast(address, to: sockaddr.self)
      guard bind(descriptor, &generic, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0,
        listen(descriptor, 64) == 0
      else { throw LabError("the recorder cannot listen: \(String(cString: strerror(errno)))") }
      return descriptor
    }
    Thread.detachNewThread { self.acceptWorkers() }
  }

  deinit { close(listener) }

  /// Closes all connections.
  func stop() { _ = shutdown(listener, Int32(SHUT_RDWR)) }

  /// The seconds since the recording began.
  var now: Double { (ContinuousClock.now - began) / .seconds(1) }

  var history: FailoverHistory { recorded.withLock { $0 } }

  /// Adds an operation that ends now.
  func add(
    _ worker: String, _ kind: FailoverHistory.Kind, _ file: String, from start: Double,
    value: Int = 0, error: Int32 = 0
  ) {
    recorded.withLock {
      $0.add(.init(worker, kind, file, from: start, to: now, value: value, error: error))
    }
  }

  /// Writes the history as text, with one operation per line.
  func save(to path: String) throws {
    let heading = "Times are in seconds after Unix time \(date.timeIntervalSince1970).\n"
    try (heading + history.operations.map { "\($0)\n" }.joined())
      .write(toFile: path, atomically: false, encoding: .utf8)
  }

  private func acceptWorkers() {
    var connections: [Int32] = []
    while true {
      let connection = accept(listener, nil, nil)
      if connection < 0 && errno == EINTR { continue }
      guard connection >= 0 else { break }
      connections.append(dup(connection))
      Thread.detachNewThread { self.serve(connection) }
    }
    for connection in connections {
      _ = shutdown(connection, Int32(SHUT_RDWR))
      close(connection)
    }
  }

  private func serve(_ connection: Int32) {
    guard let stream = fdopen(connection, "r") else { return }
    defer { fclose(stream) }
    var buffer = [CChar](repeating: 0, count: 256)
    func words(_ count: Int) -> [String]? {
      guard fgets(&buffer, 256, stream) != nil else { return nil }
      let bytes = buffer.prefix { $0 >= 0x20 }.map { UInt8($0) }
      let found = bytes.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
      return found.count == count ? found : nil
    }
    func acknowledge() { _ = send(connection, "\n", 1, Int32(MSG_NOSIGNAL)) }
    while let call = words(3), let kind = FailoverHistory.Kind(rawValue: call[1]) {
      let start = now
      acknowledge()
      guard let result = words(2), let value = Int(result[0]), let error = Int32(result[1]) else {
        return
      }
      add(call[0], kind, call[2], from: start, value: value, error: error)
      acknowledge()
    }
  }
}
