import Foundation

/// The absolute path of the repository from which the tests were built.
public let repositoryRoot = URL(filePath: #filePath).resolvingSymlinksInPath()
  .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
  .deletingLastPathComponent().path

/// Chooses the size of a scale or soak test: `full` if the environment has
/// `P2PNFS_TEST_SCALE=full`, and otherwise `quick`, which should take a second or two unoptimized.
public func scaled<Size>(_ quick: Size, full: Size) -> Size {
  ProcessInfo.processInfo.environment["P2PNFS_TEST_SCALE"] == "full" ? full : quick
}
