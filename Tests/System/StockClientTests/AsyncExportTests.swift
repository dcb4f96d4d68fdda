import Foundation
import Lab
import Testing

extension SharedCluster {
  /// An export with `async`. The MDS's flushes are logged beside it.
  fileprivate static var tracingFlushes: Self {
    SharedCluster(
      fileCount: 150, byteCount: 3_000_000, isWritable: true, squash: .none,
      prepare: {
        $0.mds.configuration.exports[0].overrides = ["async: true"]
        $0.mds.prefix = [
          "strace", "-Dfqqy", "--seccomp-bpf", "--trace=fsync,fdatasync,syncfs",
          "--output=\($0.exportPath).flushes",
        ]
      })
  }
}

extension StockClients {
  @Suite("The option async", .timeLimit(.minutes(3)), SharedCluster.tracingFlushes)
  struct AsyncExportTests {
    /// Each of these changes files in another way.
    private static let changes = [
      "mkdir d", ": > f", "ln f g", "mv g d", "chmod 600 f", "echo 1 >> f", "fallocate -l 9999 f",
      "head -c 3M /dev/zero >> f", "cp f copy", "mkfifo d/fifo", "rm -r d f copy",
    ]

    @Test("no change is flushed with async, and each is after a reload without it")
    func flushes() async throws {
      let cluster = try SharedCluster.get()
      let client = try await cluster.client(0)
      func count(_ script: String) async throws -> Int {
        func total() throws -> Int {
          let log = try String(contentsOfFile: cluster.exportPath + ".flushes", encoding: .utf8)
          return ["/", ">"].reduce(0) { $0 + log.ranges(of: cluster.exportPath + $1).count }
        }
        let before = try total()
        _ = try await cluster.seen(script, by: client, in: ".")
        return try total() - before
      }
      try await cluster.onHost("tar cf tree.tar tree")
      #expect(try await count("mkdir new && tar xf tree.tar -C new") == 0)
      try await cluster.onHost("diff -r --no-dereference -x fifo tree new/tree")
      for change in Self.changes { #expect(try await count(change) == 0, "\(change)") }
      try await cluster.mds.apply { $0.exports[0].overrides = [] }
      for change in Self.changes { #expect(try await count(change) > 0, "\(change)") }
    }
  }
}
