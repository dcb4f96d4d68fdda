import Glibc

extension Exerciser {
  /// Creates, renames or removes a directory entry.
  mutating func changeName() -> String? {
    let path = path()
    switch number(13) {
    case 0, 1, 2:
      let mode = mode_t(pick([0o755, 0o700, 0o1777, 0o2775]))
      return both("mkdir \(path)") { Outcome(mkdir($0 + "/" + path, mode)) }
    case 3:
      // Otherwise the NFS client's silly-renamed (.nfs*) files would keep the directory non-empty.
      closeAll()
      return both("rmdir \(path)") { Outcome(rmdir($0 + "/" + path)) }
    case 4, 5: return both("unlink \(path)") { Outcome(unlink($0 + "/" + path)) }
    case 6, 7, 8: return rename(path, to: self.path())
    case 9:
      let from = self.path()
      return both("link \(from) to \(path)") { Outcome(link($0 + "/" + from, $0 + "/" + path)) }
    case 10:
      return both("symlink \(path)") { Outcome(symlink("to/" + path, $0 + "/" + path)) }
    case 11: return both("mkfifo \(path)") { Outcome(mkfifo($0 + "/" + path, 0o640)) }
    default: return compareAccess(at: path)
    }
  }

  private mutating func rename(_ path: String, to target: String) -> String? {
    var isDirectory = false
    _ = both("stat \(target)") { root in
      var status = stat()
      let found = lstat(root + "/" + target, &status)
      isDirectory = isDirectory || found == 0 && status.st_mode & S_IFMT == S_IFDIR
      return Outcome(0)
    }
    if isDirectory {
      closeAll()
      waitForSillyRenamedFiles(in: target)
    }
    return both("rename \(path) to \(target)") {
      Outcome(Glibc.rename($0 + "/" + path, $0 + "/" + target))
    }
  }

  /// Compares the results of `access` and `readlink` for a path.
  private mutating func compareAccess(at path: String) -> String? {
    var mode = pick([F_OK, R_OK, W_OK, X_OK, R_OK | W_OK])
    // An NFS client denies execute access to anything but regular files and directories.
    var status = stat()
    let isThere = stat(trusted + "/" + path, &status) == 0
    if isThere, status.st_mode & S_IFMT == S_IFIFO { mode &= ~X_OK }
    if let difference = both("access \(mode) \(path)", { Outcome(access($0 + "/" + path, mode)) }) {
      return difference
    }
    return both("readlink \(path)") { root in
      var text = [CChar](repeating: 0, count: 4096)
      let count = readlink(root + "/" + path, &text, text.count)
      return Outcome(count, bytes: text.prefix(max(0, count)).map { UInt8(bitPattern: $0) })
    }
  }

  mutating func changeAttributes() -> String? {
    let path = path()
    switch number(4) {
    case 0:
      let mode = mode_t(pick([0o644, 0o600, 0o444, 0o755, 0o4755, 0o777]))
      return both("chmod \(path) \(String(mode, radix: 8))") { root in
        // Neither file system can change the mode of a symbolic link.
        var status = stat()
        let isLink = lstat(root + "/" + path, &status) == 0 && status.st_mode & S_IFMT == S_IFLNK
        return isLink ? Outcome(0) : Outcome(chmod(root + "/" + path, mode))
      }
    case 1:
      let size = offset()
      return both("truncate \(path) to \(size)") { Outcome(truncate($0 + "/" + path, size)) }
    case 2:
      let seconds = number(2_000_000_000)
      return both("utimensat \(path) \(seconds)") { root in
        let times = [
          timespec(tv_sec: seconds, tv_nsec: 5),
          timespec(tv_sec: seconds, tv_nsec: DirectoryListing.markNanoseconds),
        ]
        return Outcome(utimensat(AT_FDCWD, root + "/" + path, times, AT_SYMLINK_NOFOLLOW))
      }
    default:
      return both("size of \(path)") { root in
        var status = stat()
        let found = lstat(root + "/" + path, &status)
        guard found == 0 else { return Outcome(found) }
        return Outcome(status.st_mode & S_IFMT == S_IFDIR ? 0 : Int(status.st_size))
      }
    }
  }
}
