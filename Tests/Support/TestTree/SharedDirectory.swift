import Exports
import LocalDisk
import TestSupport

/// A directory that several trees use as their shared store.
struct SharedDirectory: StateStore {
  let files: DirectoryStateStore
  /// Called before each read with the document's name. The read fails if it returns false.
  var admits: @Sendable (String) -> Bool = { _ in true }
  var location: String { "the shared directory" }
  var isShared: Bool { true }

  init(_ fixture: TreeFixture) { files = DirectoryStateStore(directory: fixture.base) }

  func read(_ name: String) throws(StateStoreError) -> [UInt8]? {
    guard admits(name) else { throw StateStoreError("\(name) cannot be read") }
    return try files.read(name)
  }

  func replace(_ name: String, with bytes: [UInt8]) throws(StateStoreError) {
    try files.replace(name, with: bytes)
  }

  func append(_ bytes: [UInt8], to name: String) throws(StateStoreError) {
    try files.append(bytes, to: name)
  }

  func remove(_ name: String) throws(StateStoreError) { try files.remove(name) }
}

extension TreeFixture {
  func definitions(_ name: String) -> [ExportDefinition] {
    [ExportDefinition(path: path(name), pseudo: "/data", squash: .none)]
  }

  /// Returns the tree of a new leader, which has an empty state directory.
  func leader(
    of name: String = "export", options: PosixTree.Options = .init(), store: SharedDirectory? = nil
  ) throws -> PosixTree {
    let shared: SharedDirectory = store ?? SharedDirectory(self)
    return try PosixTree(
      exports: definitions(name), stateDirectory: path("state\(UInt64.random(in: 0...(.max)))"),
      store: shared, logger: quiet,
      options: options)
  }
}
