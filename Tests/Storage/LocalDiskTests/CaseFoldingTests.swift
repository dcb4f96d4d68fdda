import Glibc
import NFSv4
import Testing

@testable import Exports
@testable import LocalDisk
@testable import TestTree

@Suite(.needsRoot, .needs(.ext4)) struct CaseFoldingTests {
  /// The formats that this kernel mounts. `GuestFileSystemTests` runs the suite with FAT.
  private static let formats = [
    "mkfs.ext4 -q", "busybox mkdosfs", "mkfs.xfs -q", "mkfs.xfs -q -n version=ci",
  ].filter { (try? withImage(made: $0) { _ in }) != nil }

  private static func withImage(made command: String, _ body: (TreeFixture) throws -> Void) throws {
    let fixture = try TreeFixture()
    try fixture.shell("truncate -s 300M image; \(command) image; attach image export")
    defer { try? fixture.shell("umount -l export") }
    try body(fixture)
  }

  @Test("case_insensitive says whether README finds readme", arguments: formats)
  func attribute(format: String) throws {
    try Self.withImage(made: format) { fixture in
      try fixture.shell("touch export/readme")
      let tree = try fixture.tree([ExportDefinition(path: fixture.export, pseudo: "/")])
      let attributes = try tree.attributes(of: tree.root(), mask: Bitmap4(.max, .max))
      #expect(attributes.caseInsensitive == (access(fixture.path("export/README"), F_OK) == 0))
    }
  }
}
