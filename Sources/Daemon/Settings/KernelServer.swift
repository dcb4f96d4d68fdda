import Glibc
import Support

/// The kernel's NFS server (nfsd) on this machine, while it is running.
public struct KernelServer: Sendable {
  /// The directories that it exports, according to exportfs(8).
  public let paths: Set<String>
  /// The lines of /var/lib/nfs/etab, with absolute paths; nil if that file is unreadable.
  public let table: [UInt8]?
  /// Changes at each run of exportfs(8), even if `table` stays the same.
  public let lastFlush = rows(of: "/proc/net/rpc/auth.unix.ip/flush").first?.first

  /// Returns nil if the server has no threads. Blocks on the disk.
  public init?() {
    guard let threads = Self.rows(of: "/proc/net/rpc/nfsd").first(where: { $0.first == "th" }),
      threads.dropFirst().first != "0"
    else { return nil }
    let root = Self.rootDirectory
    let lines = try? FileContents.read("/var/lib/nfs/etab", limit: 64 << 20).bytes
      .split(separator: UInt8(ascii: "\n"))
    table = lines.map { $0.flatMap { root.utf8 + $0 + [UInt8(ascii: "\n")] } }
    paths = Set(Self.rows(in: table ?? []).compactMap(\.first))
  }

  /// `rootdir` of nfs.conf(5), to which the exported paths are relative.
  static var rootDirectory: String {
    var settings = KernelServerSettings()
    try? settings.read("/etc/nfs.conf")
    return (settings["exports.rootdir"]?.text.split(separator: "/") ?? []).map { "/" + $0 }.joined()
  }

  /// Whether systemd will start a service, such as `nfs-server`, at the next boot.
  public static func isEnabled(_ service: String) -> Bool {
    let (folder, name) = ("/etc/systemd/system/", service + ".service")
    var unit = stat()
    let isMasked = stat(folder + name, &unit) == 0 && unit.st_mode & S_IFMT != S_IFREG
    return access(folder + "multi-user.target.wants/" + name, F_OK) == 0 && !isMasked
  }

  /// Whether it exports a directory, or one above or below it.
  public func shares(_ directory: String) -> Bool {
    let names = directory.split(separator: "/")
    return paths.contains { zip($0.split(separator: "/"), names).allSatisfy(==) }
  }

  /// The addresses that are connected to it, or that mountd(8) lists with an NFSv3 mount.
  public var clients: Set<String> {
    // An idle NFSv3 client closes its connection.
    let listed = Self.rows(of: "/var/lib/nfs/rmtab").compactMap { $0.first?.prefix { $0 != ":" } }
    return Self.hosts(connectedTo: 2049).union(listed.map { $0 + " (NFSv3)" })
  }

  /// The addresses that have a connection to a TCP port of this machine.
  public static func hosts(connectedTo port: Int) -> Set<String> {
    let established = "01"
    let sockets = (rows(of: "/proc/net/tcp") + rows(of: "/proc/net/tcp6")).filter {
      $0.count > 3 && $0[3] == established && Int($0[1].suffix(4), radix: 16) == port
    }
    return Set(
      sockets.compactMap { fields in
        // The address is written as words of 32 bits in the host's byte order.
        let digits = fields[2].dropLast(5)
        let bytes = stride(from: 0, to: digits.count, by: 8).flatMap { start in
          withUnsafeBytes(of: UInt32(digits.dropFirst(start).prefix(8), radix: 16) ?? 0, Array.init)
        }
        return IPAddress(bytes: bytes)?.description
      })
  }

  private static func rows(of file: String) -> [[String]] {
    rows(in: (try? FileContents.read(file, limit: 64 << 20).bytes) ?? [])
  }

  static func rows(in bytes: [UInt8]) -> [[String]] {
    bytes.split(separator: UInt8(ascii: "\n")).map { line in
      line.split { $0 <= UInt8(ascii: " ") }
        .map { String(decoding: $0.octalUnescaped, as: UTF8.self) }
    }
  }
}
