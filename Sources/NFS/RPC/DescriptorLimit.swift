import Glibc
import Support

/// The process's limit on open file descriptors (RLIMIT_NOFILE).
public enum DescriptorLimit {
  /// Raises the soft limit to the hard limit, which is often far higher. Shells and containers
  /// usually start a process with 1,024. The result is at most half of the host's `fs.file-max`.
  /// - Returns: the limit now in effect.
  @discardableResult
  public static func raise() -> Int {
    let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    var limit = rlimit()
    guard getrlimit(resource, &limit) == 0 else { return 1024 }
    let text = String(decoding: (try? WholeFile.read("/proc/sys/fs/file-max")) ?? [], as: UTF8.self)
    let wanted = min(limit.rlim_max, (rlim_t(text.prefix { $0.isNumber }) ?? .max) / 2)
    if limit.rlim_cur != wanted {
      var raised = rlimit(rlim_cur: wanted, rlim_max: limit.rlim_max)
      if setrlimit(resource, &raised) == 0 { limit = raised }
    }
    return Int(clamping: limit.rlim_cur)
  }

  /// Returns the number of connections that leaves enough descriptors for files.
  static func connections(of limit: Int) -> Int { limit - min(limit / 2, 3000) }
}
