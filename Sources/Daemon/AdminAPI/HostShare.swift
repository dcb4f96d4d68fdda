import Support

/// How much a daemon uses of something that it shares with the other programs of its host.
public struct HostShare: Codable, Hashable, Sendable {
  /// The resource. The name of a size ends with `_bytes`.
  public var name: String
  public var used: Int
  /// The most that the daemon takes; nil if that is not one number.
  public var limit: Int?

  /// Creates an entry.
  public init(_ name: String, used: Int, limit: Int? = nil) {
    self.name = name
    self.used = used
    self.limit = limit
  }

  /// The threads and the memory of this process, from proc_pid_status(5).
  public static var ofProcess: [HostShare] {
    let lines = ((try? WholeFile.read("/proc/self/status")) ?? []).split(separator: 10)
    let fields = [
      ("threads", "Threads:", 1), ("memory_bytes", "VmRSS:", 1024),
      ("locked_memory_bytes", "VmLck:", 1024),
    ]
    return fields.compactMap { name, key, unit in
      guard let line = lines.first(where: { $0.starts(with: key.utf8) }),
        let count = Int(String(decoding: line, as: UTF8.self).filter(\.isNumber))
      else { return nil }
      return HostShare(name, used: count * unit)
    }
  }
}
