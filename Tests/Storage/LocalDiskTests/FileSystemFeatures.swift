import NFSv4
import Testing

@testable import Linux
@testable import LocalDisk
@testable import TestTree

extension FileSystemKind {
  /// The first available file system that has extended attributes.
  static let withXattrs = available.first { (try? $0.rootAttributes())?.xattrSupport == true }

  /// The available file systems on which every change gets a new timestamp.
  static let fine = available.filter { (try? $0.timeGrain()) == .fine }

  fileprivate func rootAttributes() throws -> FileAttributes {
    let fixture = try TreeFixture(on: self)
    let tree = try fixture.writable()
    return try tree.attributes(of: try tree.root(), mask: Bitmap4())
  }

  fileprivate func hasKernelHandles() throws -> Bool {
    let fixture = try TreeFixture(on: self)
    let root = try fixture.writable().root().backing
    return root.mount.handleMount != nil
  }

  private func timeGrain() throws -> TimeGrain {
    let fixture = try TreeFixture(on: self)
    return TimeGrain.probe(try Linux.open(path: fixture.export, flags: Linux.pathFlags))
  }
}

extension Trait where Self == ConditionTrait {
  /// Skips the test if the file system of the temporary directory has no ACLs.
  static var needsACLs: Self {
    .enabled(
      if: ((try? FileSystemKind.local.rootAttributes())?.aclsupport ?? 0) != 0,
      "the file system of the temporary directory has no ACLs")
  }

  /// Skips the test if a tree has to resolve filehandles with its index.
  static var needsKernelHandles: Self {
    .enabled(
      if: (try? FileSystemKind.local.hasKernelHandles()) == true,
      "this process cannot open files by their kernel handles")
  }

  /// Skips the test if all available file systems have coarse timestamps.
  static var needsFineTimestamps: Self {
    .enabled(if: !FileSystemKind.fine.isEmpty, "fine-grained timestamps need Linux 6.13 or newer")
  }
}
