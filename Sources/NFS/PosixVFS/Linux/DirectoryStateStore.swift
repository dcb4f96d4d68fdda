import Glibc

/// Keeps each document in a file (mode 0600) of the state directory.
public struct DirectoryStateStore: StateStore {
  private let directory: String
  public var location: String { "state_dir" }
  public var isShared: Bool { false }

  /// - Parameter directory: the path of a directory, which must exist before the first write.
  public init(directory: String) { self.directory = directory }

  public func read(_ name: String) throws(StateStoreError) -> [UInt8]? {
    do throws(Errno) {
      let file = try Linux.open(path: path(name), flags: O_RDONLY | O_CLOEXEC)
      defer { withExtendedLifetime(file) {} }
      var bytes: [UInt8] = []
      var chunk = [UInt8](repeating: 0, count: 65_536)
      while true {
        let count = Glibc.read(file.number, &chunk, chunk.count)
        guard count >= 0 else { throw Errno(errno) }
        if count == 0 { return bytes }
        bytes += chunk[..<count]
      }
    } catch {
      if error.code == ENOENT { return nil }
      throw failure(name, "read", error)
    }
  }

  public func replace(_ name: String, with bytes: [UInt8]) throws(StateStoreError) {
    let temporary = path(name) + ".new"
    _ = unlink(temporary)
    do throws(Errno) {
      let number = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0o600)
      guard number >= 0 else { throw Errno(errno) }
      let file = Descriptor(number)
      try Self.write(bytes, to: file)
      try Linux.synchronize(file)
      guard rename(temporary, path(name)) == 0 else { throw Errno(errno) }
      try synchronizeDirectory()
    } catch {
      throw failure(name, "written", error)
    }
  }

  public func append(_ bytes: [UInt8], to name: String) throws(StateStoreError) {
    do throws(Errno) {
      let file = try Linux.open(path: path(name), flags: O_WRONLY | O_APPEND | O_CLOEXEC)
      try Self.write(bytes, to: file)
    } catch {
      throw failure(name, "written", error)
    }
  }

  public func remove(_ name: String) throws(StateStoreError) {
    do throws(Errno) {
      guard unlink(path(name)) == 0 else { throw Errno(errno) }
      try synchronizeDirectory()
    } catch {
      if error.code != ENOENT { throw failure(name, "removed", error) }
    }
  }

  private func path(_ name: String) -> String { directory + "/" + name }

  private static func write(_ bytes: [UInt8], to file: borrowing Descriptor) throws(Errno) {
    let number = file.number
    var rest = bytes[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes { Glibc.write(number, $0.baseAddress, $0.count) }
      guard count > 0 else { throw Errno(errno) }
      rest = rest.dropFirst(count)
    }
  }

  private func synchronizeDirectory() throws(Errno) {
    let opened = try Linux.open(path: directory, flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    try Linux.synchronize(opened)
  }

  private func failure(_ name: String, _ verb: String, _ error: Errno) -> StateStoreError {
    StateStoreError("\(path(name)): cannot be \(verb): \(error.text)")
  }
}
