import AdminAPI
import Lab

extension Daemon {
  /// Returns the bytes of file data that this daemon sent while `body` ran. A client that cannot
  /// use a peer silently reads from the MDS, so correct data alone does not show that a peer works.
  func served(during body: () async throws -> Void) async throws -> Int {
    let before = try await readBytes()
    try await body()
    return try await readBytes() - before
  }

  /// Returns the sum of the samples whose lines in /metrics contain `text`.
  func metric(_ text: String) async throws -> Int {
    String(decoding: try await get("/metrics"), as: UTF8.self).split(separator: "\n")
      .filter { !$0.hasPrefix("#") && $0.contains(text) }
      .reduce(0) { $0 + Int(Double($1.split(separator: " ").last ?? "") ?? 0) }
  }
}

extension StatusDocument {
  /// The bytes of file data sent in READ replies.
  var readBytes: Int { counters["read_bytes"] ?? 0 }

  /// The bytes that a peer served from its own cache.
  var cachedBytes: Int { (bytesBySource["ram"] ?? 0) + (bytesBySource["disk"] ?? 0) }

  /// The bytes that a peer served after fetching them from the MDS.
  var fetchedBytes: Int { bytesBySource["mds"] ?? 0 }

  /// The uncompressed size of the blocks that peers fetched from the MDS.
  var blockBytes: Int { counters["blocks_plain_bytes"] ?? 0 }

  /// The size of the same blocks after compression.
  var compressedBlockBytes: Int { counters["blocks_stored_bytes"] ?? 0 }
}

extension Guest {
  /// Starts a shell command in a directory of the mounted export.
  func start(_ command: String, in folder: String) throws -> Job {
    try start("export LC_ALL=C.UTF-8; cd \(mountPoint)/\(folder) && \(command)")
  }

  /// Waits until a file exists in the guest.
  func wait(for path: String) async throws {
    try await check("/run/wait-for \(path)")
  }

  /// Copies one of this package's programs into the guest, and returns its path there.
  func install(_ program: String) throws -> String {
    try put(copyOf: Daemon.program(program), as: "program\(UInt64.random(in: 0...(.max)))")
  }

  /// Returns the `HOST:/PATH` that is mounted on a directory.
  func source(of directory: String) async throws -> String {
    String(try await check("grep ' \(directory) ' /proc/mounts").prefix { $0 != " " })
  }

  /// Starts an MDS in the guest, and waits until it responds.
  /// - Parameter directories: what to export read-write, by pseudo path. See `Export.path`.
  func startMDS(exporting directories: KeyValuePairs<String, String>) async throws -> Job {
    let exports = directories.map {
      Export(path: $0.value, pseudo: $0.key, isWritable: true, squash: .none)
    }
    let text = try MDSConfiguration(exports: exports, stateDirectory: "/tmp/mds-state").yaml()
    let path = try put(Array(text.utf8), as: "mds\(UInt64.random(in: 0...(.max)))")
    let server = try start("exec \(install("p2pnfsd")) --config \(path) 2>&1")
    try await check(
      "until busybox wget -q -O /dev/null http://127.0.0.1:9701/healthz; do sleep 0.1; done")
    return server
  }
}

extension Guest.Job {
  /// Waits for a command that has to succeed, and returns its standard output.
  @discardableResult
  func check(within limit: Duration = .seconds(60)) async throws -> String {
    let result = try await output(within: limit)
    if result.status == 0 { return result.output }
    throw LabError("status \(result.status)", logTail: result.output.suffix(2000) + result.error)
  }

  /// Waits for a command that has to succeed without a message on standard error.
  func quietOutput(within limit: Duration) async throws -> String {
    let result = try await output(within: limit)
    if result.status == 0 && result.error.isEmpty { return result.output }
    throw LabError("status \(result.status)", logTail: result.error)
  }
}

extension Cluster {
  /// Sets up tlshd on the first client, with only the output of `p2pnfs tls`.
  func startTLSDaemon(on guest: Guest) async throws {
    let program = try Daemon.program("p2pnfs")
    let directory = network.directory + "/tls"
    let script = """
      mkdir "$1" && cd "$1" && "$0" tls ca --config ../mds.yml > ca.crt &&
      "$0" tls issue client1 --config ../mds.yml
      """
    try await mds.node.run(["sh", "-c", script, program, directory])
    let copy = try guest.put(copyOf: directory, as: "tls")
    try await guest.startTLSDaemon(
      configuration: try await mds.node.run(
        [program, "tls", "tlshd", "--client", "client1", "--directory", copy]))
  }
}

extension Guest {
  /// Returns how many calls on a mount have had a name that begins with `prefix`.
  func sentCount(_ prefix: String, at directory: String) async throws -> Int {
    try await operationCounts(at: directory).filter { $0.key.hasPrefix(prefix) }.values.reduce(0, +)
  }
}
