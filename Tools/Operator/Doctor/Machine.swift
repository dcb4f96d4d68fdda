import Glibc
import Support

/// The checks' view of the machine's file system. Tests substitute a fake one.
public struct Machine: Sendable {
  /// Returns the contents of a file, or nil if it cannot be read.
  public var read: @Sendable (_ path: String) -> String?
  /// Returns the names in a directory, or an empty array if it does not exist.
  public var list: @Sendable (_ path: String) -> [String]

  /// Creates a machine from its file access functions.
  public init(
    read: @escaping @Sendable (String) -> String?, list: @escaping @Sendable (String) -> [String]
  ) {
    self.read = read
    self.list = list
  }

  /// The lines of the mount table, without those that a later mount at the same path covers.
  var mounts: [Substring] {
    let lines = (read("/proc/self/mounts") ?? "").split(separator: "\n")
    var seen = Set<Substring?>()
    return lines.reversed().filter {
      seen.insert($0.split(separator: " ").dropFirst().first).inserted
    }.reversed()
  }

  /// The local machine.
  public static let this = Machine(
    read: { path in
      let bytes = try? WholeFile.read(path, limitBytes: 64 << 20)
      return bytes.map(String.init(fileBytes:))
    },
    list: { path in
      guard let stream = opendir(path) else { return [] }
      defer { closedir(stream) }
      var names: [String] = []
      while let entry = readdir(stream) {
        let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
          String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
        }
        if name != ".", name != ".." { names.append(name) }
      }
      return names.sorted()
    })
}
