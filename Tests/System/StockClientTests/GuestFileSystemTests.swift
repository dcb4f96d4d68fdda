import Foundation
import Lab
import Testing

extension StockClients {
  /// Runs tests of LocalDisk in a guest, whose kernel has drivers that the host's may lack.
  @Suite(
    "File systems of a guest", .timeLimit(.minutes(4)),
    .enabled(
      if: ProcessInfo.processInfo.environment["P2PNFS_TEST_SCALE"] == "full",
      "needs Tools/test --all, whose test program includes LocalDiskTests"))
  struct GuestFileSystemTests {
    @Test("the tests of replaced and evicted images pass for ISO 9660, and that of case for FAT")
    func otherDrivers() async throws {
      try await Network.temporary { network in
        let guest = try await Guest.boot(
          "images", on: network.node("node"), userland: .whole, memoryMiB: 512,
          modules: ["loop", "isofs", "vfat", "nls_cp437", "nls_ascii", "nls_iso8859-1"])
        let tests = try guest.put(copyOf: CommandLine.arguments[0], as: "tests")
        let result = try await guest.run(
          """
          NO_COLOR=1 \(tests) --testing-library swift-testing --no-parallel \
            --filter 'LocalDiskTests.(Replacement|Eviction|CaseFolding)Tests/.*format:' 2>&1
          """, within: .seconds(200))
        #expect(result.status == 0, "\(result.output.suffix(4000))")
        #expect(result.output.contains("format → iso9660"))
        #expect(result.output.contains("busybox mkdosfs"))
      }
    }
  }
}
