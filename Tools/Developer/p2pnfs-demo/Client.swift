import Foundation
import Lab
import LoadGenerator
import Logging
import NIOCore
import NIOPosix

/// An NFS client and the work that it does in a pass.
protocol Client: Sendable {
  /// Mounts the export. The client's caches are then empty.
  func mount() async throws
  func unmount() async throws
  /// Does the work and verifies its results.
  /// - Returns: one message for each wrong result.
  func run() async throws -> [String]
  /// Returns a counter of the bytes that the client has received, for the progress line.
  func receivedBytes() async throws -> Int
}

/// The unmodified NFS client of a Linux guest. It compares MD5 checksums.
struct LinuxClient: Client {
  let guest: Guest
  private let cluster: Cluster
  private let files: [String]
  private let checksums: [String: String]
  /// The path of the list of files in the guest.
  private let list: String

  init(_ guest: Guest, of cluster: Cluster, _ workload: Workload, checksums: [String: String])
    throws
  {
    self.guest = guest
    self.cluster = cluster
    self.checksums = checksums
    files = workload.files
    list = try guest.put(workload.list, as: "list")
  }

  func mount() async throws { try await cluster.mount(on: guest, options: "vers=4.2,ro") }

  func unmount() async throws { try await guest.unmount() }

  func run() async throws -> [String] {
    // Use a pipe: BusyBox xargs passes its standard input on to md5sum, which would move the offset
    // of a file that xargs is still reading. The caller enforces the time limit.
    let result = try await guest.run(
      "cd /mnt/nfs && cat \(list) | xargs -0 md5sum", within: .seconds(1_000_000))
    let sums = Workload.parse(result.output)
    return files.compactMap { file in
      guard let sum = sums[file] else {
        let error = result.error.split(separator: "\n").first { $0.contains(file) }
        return "\(guest.name): \(error ?? "\(file): not read")"
      }
      return sum == checksums[file] ? nil : "\(guest.name): \(file): wrong checksum"
    }
  }

  func receivedBytes() async throws -> Int { Int(try await guest.counters().receivedBytes) }
}

/// The project's own pNFS client. It compares every byte with the exported file.
actor OwnClient: Client {
  private static let readBytes: UInt32 = 256 << 10

  private let name: String
  private let server: ServerAddress
  private let workload: Workload
  private var mounted: PnfsClient?
  private var byteCount = 0

  init(name: String, host: String, port: UInt16, _ workload: Workload) {
    self.name = name
    self.workload = workload
    server = ServerAddress(host: host, port: Int(port))
  }

  func mount() async throws {
    mounted = try await PnfsClient.mount(
      server, as: ClientIdentity(name: name, verifier: .random(in: 1...(.max))),
      group: MultiThreadedEventLoopGroup.singleton,
      logger: Logger(label: name) { _ in SwiftLogNoOpLogHandler() })
  }

  func unmount() async {
    await mounted?.unmount()
    mounted = nil
  }

  func receivedBytes() -> Int { byteCount }

  func run() async throws -> [String] {
    guard let client = mounted else { throw LabError("\(name) has not mounted the export") }
    var failures: [String] = []
    for file in workload.files {
      do {
        if try await !matches(file, client) { failures.append("\(name): \(file): wrong contents") }
      } catch {
        failures.append("\(name): \(file): \(error)")
      }
    }
    return failures
  }

  private func matches(_ path: String, _ client: PnfsClient) async throws -> Bool {
    let original = try Data(
      contentsOf: URL(fileURLWithPath: workload.root + "/" + path), options: .alwaysMapped)
    var names = ("export" + path.dropFirst()).utf8.split(separator: UInt8(ascii: "/"))
      .map { Array($0) }
    let name = names.removeLast()
    let file = try await client.open(name, in: client.directory(names))
    var offset = 0
    var isEqual = file.size == original.count
    while isEqual, offset < original.count {
      let reply = try await client.read(file, at: UInt64(offset), count: Self.readBytes)
      let data = reply.data.withUnsafeReadableBytes { Data($0) }
      isEqual = !data.isEmpty && data == original[offset...].prefix(data.count)
      offset += data.count
      byteCount += data.count
    }
    try await client.close(file)
    return isEqual
  }
}
