import Glibc
import Settings

/// Checks whether this machine can run the node that a configuration describes.
public enum NodeCheck {
  /// Checks ports, files, the cache disk and capabilities.
  /// - Parameters:
  ///   - writesToDisk: whether to measure the cache disk with a temporary 64 MiB file.
  ///   - daemonIsRunning: whether the node's ports are expected to be in use.
  public static func findings(
    _ settings: NodeSettings, writesToDisk: Bool, daemonIsRunning: Bool
  ) -> [Finding] {
    func port(_ endpoint: Endpoint, _ kind: Sockets.Kind, _ name: String) -> Finding {
      Sockets.port(endpoint, kind, name, daemonIsRunning: daemonIsRunning)
    }
    var findings: [Finding] = []
    if let keyFile = settings.keyFile { findings.append(key(keyFile)) }
    findings += settings.admin.tokenFiles.map { token($0) }
    switch settings {
    case .mds(let settings):
      findings += Capabilities.findings(Machine.this)
      // The daemon itself reports a filer that it cannot use.
      findings += settings.exports.filter { $0.filer == nil }
        .map { directory($0.path, "export \($0.pseudo)") }
      findings += [
        port(settings.listen, .stream, "NFS (listen)"),
        port(settings.gossip.listen, .datagram, "gossip (gossip.listen)"),
      ]
    case .peer(let settings):
      let secrets = [settings.keyFile].compactMap { $0 } + settings.admin.files
      findings += secrets.compactMap { otherOwner(of: $0, than: "p2pnfs") }
      findings.append(cacheCapacity(settings.cache))
      if writesToDisk { findings.append(DiskSpeed.finding(directory: settings.cache.path)) }
      findings += [
        port(settings.listen, .stream, "NFS (listen)"),
        port(settings.gossip.listen, .datagram, "gossip (gossip.listen)"),
      ]
    }
    findings.append(port(settings.admin.listen, .stream, "admin API (admin.listen)"))
    if let metrics = settings.admin.metricsListen {
      findings.append(port(metrics, .stream, "metrics (admin.metrics_listen)"))
    }
    return findings
  }

  private static func token(_ file: String) -> Finding {
    do throws(ConfigurationError) {
      _ = try TokenFile.load(file: file)
      return Finding(.good, "\(file): valid token")
    } catch {
      return Finding(.bad, "\(error)")
    }
  }

  /// Warns if `user` does not own `file`. Root can read any file, but the packaged systemd unit
  /// runs the peer as an unprivileged user.
  /// - Parameter user: the peer's user. There is no finding if this user does not exist.
  static func otherOwner(of file: String, than user: String) -> Finding? {
    var status = stat()
    guard let entry = getpwnam(user), stat(file, &status) == 0,
      status.st_uid != entry.pointee.pw_uid
    else { return nil }
    // Root may share the file with the user's group instead, as Kubernetes does.
    if status.st_uid == 0, status.st_gid == entry.pointee.pw_gid, status.st_mode & 0o040 != 0 {
      return nil
    }
    return Finding(
      .advice, "\(file): not owned by \(user), the user that the packaged peer service runs as",
      remedy: "chown \(user) \(file)")
  }

  private static func key(_ file: String) -> Finding {
    do throws(ConfigurationError) {
      let count = try KeyFile.load(file: file).keys.count
      return Finding(.good, "\(file): \(count) key" + (count == 1 ? "" : "s"))
    } catch {
      // If the file exists, the error message already includes the remedy.
      let isThere = KeyFile.exists(file: file)
      return Finding(
        .bad, "\(error)",
        remedy: isThere ? nil : "copy the key file from another node, with mode 0600")
    }
  }

  private static func directory(_ path: String, _ name: String) -> Finding {
    access(path, R_OK | X_OK) == 0
      ? Finding(.good, "\(name): \(path) can be read")
      : Finding(
        .bad, "\(name): \(path): \(String(cString: strerror(errno)))",
        remedy: "create or mount it, or correct its path under exports")
  }

  private static func cacheCapacity(_ cache: PeerSettings.Cache) -> Finding {
    var status = statvfs()
    let parent = cache.path.split(separator: "/").dropLast().joined(separator: "/")
    guard statvfs(cache.path, &status) == 0 || statvfs("/" + parent, &status) == 0 else {
      return Finding(
        .bad, "cache.path \(cache.path): \(String(cString: strerror(errno)))",
        remedy: "mkdir -p \(cache.path)")
    }
    let free = Int(clamping: UInt64(status.f_bavail) &* UInt64(status.f_frsize))
    let availableBytes = free + heldBytes(cache.path)
    let amount = free < 10 << 30 ? "\(free >> 20) MiB" : "\(free >> 30) GiB"
    let text = "cache.path \(cache.path): \(amount) free"
    if free < cache.freeSpaceFloorBytes || free == 0 {
      let floor = "cache.free_space_floor is \(cache.freeSpaceFloorBytes >> 20) MiB"
      return Finding(
        .bad, "the cache disk is full, so nothing more is cached (\(text); \(floor))",
        remedy: "free up space, lower cache.free_space_floor, or put the cache on another disk")
    }
    if availableBytes - cache.freeSpaceFloorBytes < cache.bytes {
      return Finding(
        .advice, "\(text), less than cache.bytes plus cache.free_space_floor",
        remedy: "reduce cache.bytes to fit the disk")
    }
    return Finding(.good, text)
  }

  /// Returns the disk space used by the files in a directory.
  private static func heldBytes(_ directory: String) -> Int {
    guard let stream = opendir(directory) else { return 0 }
    defer { closedir(stream) }
    var sum = 0
    while let entry = readdir(stream) {
      let name = withUnsafePointer(to: &entry.pointee.d_name) { name in
        name.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
      }
      var status = stat()
      if stat(directory + "/" + name, &status) == 0 { sum += Int(status.st_blocks) * 512 }
    }
    return sum
  }
}
