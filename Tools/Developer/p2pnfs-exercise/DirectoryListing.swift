import Glibc

/// A recursive directory listing with one line per object, sorted by path.
enum DirectoryListing {
  /// The nanoseconds value that marks an explicitly set mtime. Other mtimes are not compared.
  static let markNanoseconds = 7

  static func of(_ directory: String) -> [String] {
    var lines: [String] = []
    list(directory, "", &lines)
    return lines
  }

  private static func list(_ path: String, _ prefix: String, _ lines: inout [String]) {
    for name in names(in: path) {
      let below = path + "/" + name
      lines.append(describe(below, as: prefix + name))
      var status = stat()
      if lstat(below, &status) == 0, status.st_mode & S_IFMT == S_IFDIR {
        list(below, prefix + name + "/", &lines)
      }
    }
  }

  /// Returns the names in a directory, except an NFS client's silly-renamed (.nfs*) files.
  static func names(in path: String) -> [String] {
    allNames(in: path).filter { !$0.hasPrefix(".nfs") }
  }

  /// Returns whether a directory contains silly-renamed files.
  static func hasSillyRenamedFiles(_ path: String) -> Bool {
    allNames(in: path).contains { $0.hasPrefix(".nfs") }
  }

  private static func allNames(in path: String) -> [String] {
    guard let directory = opendir(path) else { return [] }
    defer { closedir(directory) }
    var names: [String] = []
    while let entry = readdir(directory) {
      let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
        String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
      }
      if name != ".", name != ".." { names.append(name) }
    }
    return names.sorted { Array($0.utf8).lexicographicallyPrecedes(Array($1.utf8)) }
  }

  private static func describe(_ path: String, as name: String) -> String {
    var status = stat()
    guard lstat(path, &status) == 0 else { return "\(name): errno \(errno)" }
    let kind = status.st_mode & S_IFMT
    var line = "\(name): \(String(status.st_mode, radix: 8)) \(status.st_uid):\(status.st_gid)"
    if kind != S_IFDIR {
      line += " links \(status.st_nlink)"
      if status.st_mtim.tv_nsec == markNanoseconds { line += " at \(status.st_mtim.tv_sec)" }
    }
    if kind == S_IFLNK {
      var text = [CChar](repeating: 0, count: 4096)
      let count = readlink(path, &text, text.count)
      let bytes = text.prefix(max(0, count)).map { UInt8(bitPattern: $0) }
      line += " to " + String(decoding: bytes, as: UTF8.self)
    }
    if kind == S_IFREG { line += " size \(status.st_size) content \(digest(of: path))" }
    return line
  }

  /// Returns the FNV-1a hash of a file's content, or the `errno` if it cannot be read.
  private static func digest(of path: String) -> String {
    let file = Glibc.open(path, O_RDONLY)
    guard file >= 0 else { return "errno \(errno)" }
    defer { close(file) }
    var hash: UInt64 = 0xcbf2_9ce4_8422_2325
    var buffer = [UInt8](repeating: 0, count: 1 << 16)
    while true {
      let count = read(file, &buffer, buffer.count)
      guard count >= 0 else { return "errno \(errno)" }
      guard count > 0 else { return String(hash, radix: 16) }
      for byte in buffer[..<count] { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
    }
  }
}
