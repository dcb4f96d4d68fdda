import Glibc
import NIOCore
import Support

/// Keeps each document in a file (mode 0600) of the state directory.
public struct DirectoryStateStore: StateStore {
  private let directory: String
  public var location: String { "state_dir" }
  public var isShared: Bool { false }

  /// - Parameter directory: the path of a directory, which must exist before the first write.
  public init(directory: String) { self.directory = directory }

  public func read(_ name: String) throws(StateStoreError) -> [UInt8]? {
    do { return try WholeFile.read(path(name)) } catch { throw failure(name, "read", error) }
  }

  public func replace(_ name: String, with bytes: [UInt8]) throws(StateStoreError) {
    do {
      try WholeFile.replace(path(name), with: bytes)
      try WholeFile.synchronizeDirectory(of: path(name))
    } catch {
      throw failure(name, "written", error)
    }
  }

  public func append(_ bytes: [UInt8], to name: String) throws(StateStoreError) {
    do { try WholeFile.append(bytes, to: path(name)) } catch {
      throw failure(name, "written", error)
    }
  }

  public func remove(_ name: String) throws(StateStoreError) {
    do throws(IOError) {
      guard unlink(path(name)) == 0 else { throw IOError(errnoCode: errno, reason: "unlink") }
      try WholeFile.synchronizeDirectory(of: path(name))
    } catch {
      if error.errnoCode != ENOENT { throw failure(name, "removed", error) }
    }
  }

  private func path(_ name: String) -> String { directory + "/" + name }

  private func failure(_ name: String, _ verb: String, _ error: IOError) -> StateStoreError {
    StateStoreError("\(path(name)): cannot be \(verb): \(error.reasonText)")
  }
}
