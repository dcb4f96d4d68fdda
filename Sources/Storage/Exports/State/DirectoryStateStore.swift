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
    // An exposed filehandle key is refused instead, so that the operator learns of it.
    if name != FilehandleKey.document { fchmodat(AT_FDCWD, path(name), 0o600, AT_SYMLINK_NOFOLLOW) }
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

  public func flush(_ name: String) throws(StateStoreError) {
    do { try WholeFile.synchronize(path(name)) } catch { throw failure(name, "written", error) }
  }

  public func remove(_ name: String) throws(StateStoreError) {
    do throws(IOError) {
      guard unlink(path(name)) == 0 else { throw IOError(errnoCode: errno, reason: "unlink") }
      try WholeFile.synchronizeDirectory(of: path(name))
    } catch {
      if error.errnoCode != ENOENT { throw failure(name, "removed", error) }
    }
  }

  /// Gives a SQLite database mode 0600, creating it if needed. SQLite would create it with mode
  /// 0644, and gives new log files the mode of the database.
  public static func makePrivate(database path: String) {
    // Closing a descriptor of an existing database would release this process's locks on it.
    let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    if file >= 0 { close(file) }
    restrict(database: path)
  }

  package static func restrict(database path: String) {
    for end in ["", "-wal", "-shm"] { fchmodat(AT_FDCWD, path + end, 0o600, AT_SYMLINK_NOFOLLOW) }
  }

  private func path(_ name: String) -> String { directory + "/" + name }

  private func failure(_ name: String, _ verb: String, _ error: IOError) -> StateStoreError {
    StateStoreError("\(path(name)): cannot be \(verb): \(error.reasonText)")
  }
}
