import Glibc
import Support

/// The memory that this process may use, from which limits are derived.
public enum MachineMemory {
  /// The physical memory or the cgroup's limit, whichever is less, in bytes; nil if the system
  /// reports neither.
  public static let bytes: Int? = {
    let (bytes, isTooLarge) = sysconf(Int32(_SC_PHYS_PAGES)).multipliedReportingOverflow(
      by: sysconf(Int32(_SC_PAGESIZE)))
    let limit = cgroupLimit {
      (try? WholeFile.read($0)).map { String(decoding: $0, as: UTF8.self) }
    }
    return [isTooLarge || bytes <= 0 ? nil : bytes, limit].compactMap { $0 }.min()
  }()

  /// Returns the lowest limit of this process's cgroup and its ancestors (cgroups(7)).
  /// - Parameter read: returns the contents of a file.
  static func cgroupLimit(read: (String) -> String?) -> Int? {
    var paths: [String] = []
    for line in read("/proc/self/cgroup")?.split(separator: "\n") ?? [] {
      let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
      guard fields.count == 3, fields[1].isEmpty || fields[1] == "memory" else { continue }
      let names = fields[1].isEmpty ? ["max", "high"] : ["limit_in_bytes"]
      var directory = "/sys/fs/cgroup"
      for part in [fields[1]] + fields[2].split(separator: "/") {
        if !part.isEmpty { directory += "/" + part }
        paths += names.map { "\(directory)/memory.\($0)" }
      }
    }
    return paths.compactMap { read($0).flatMap { Int($0.prefix { $0.isNumber }) } }.min()
  }
}
