import Glibc

/// The reason a block store cannot be opened. The description includes the remedy.
public enum BlockStoreError: Error, Hashable, Sendable, CustomStringConvertible {
  /// The quota is below the minimum. Both values are in bytes.
  case quotaTooSmall(bytes: Int, least: Int)
  /// Another process has the directory locked. `pid` is set if the lock file contains it.
  case inUse(directory: String, pid: Int32?)
  /// A newer version of p2pnfs wrote a segment, in a format that this one cannot read.
  case tooNew(path: String)
  /// A system call failed.
  case refused(operation: String, path: String, errno: Int32)

  /// A description of the error and its remedy.
  public var description: String {
    switch self {
    case .quotaTooSmall(let bytes, let least):
      return "a cache of \(bytes) bytes is too small: set cache.bytes to \(least) or more"
    case .inUse(let directory, let pid):
      let who = pid.map { "process \($0)" } ?? "another process"
      return "\(directory): \(who) uses this cache: stop it, or set cache.path to another directory"
    case .tooNew(let path):
      return
        "\(path): a newer version of p2pnfs wrote this cache, and nothing was changed: install "
        + "that version again, or remove the files *.segment"
    case .refused(let operation, let path, let code):
      let reason = String(cString: strerror(code))
      return "\(path): \(operation): \(reason): \(Self.advice(path: path, code: code))"
    }
  }

  private static func advice(path: String, code: Int32) -> String {
    switch code {
    case EACCES, EPERM:
      return "make the daemon's user (uid \(geteuid())) the owner of the directory and its files, "
        + "mode 0700, or set cache.path to another directory"
    case ENOENT: return "create the directory above it, or set cache.path to another directory"
    case ENOTDIR, EEXIST: return "set cache.path to a directory that holds nothing else"
    case EROFS:
      return "mount the file system writable, or set cache.path to another directory"
    case ENOSPC, EDQUOT: return "free some space, or set cache.path to another file system"
    case EMFILE, ENFILE: return "raise the limit of open files (LimitNOFILE= in the unit)"
    default: return "check the disk, or set cache.path to another file system"
    }
  }
}
