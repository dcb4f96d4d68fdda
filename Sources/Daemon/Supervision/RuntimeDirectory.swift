import Foundation
import NIOCore
import Settings
import Support

/// The directory in RAM in which a peer leaves what its next process needs to continue the node's
/// mounts. Like those mounts, it lasts until the host reboots.
///
///     mounts-ID.records     the table of `MountStore`, while there are mounts
///     mounts-ID             the same table, after the peer has stopped
///     remote-mounts         exists while other hosts have mounts, for `p2pnfs leave`
///     identity, serve-off   copies of the files in `cache.path`
///     *.yml, *_file         see `LastConfiguration`; an MDS has these too
///     reload                why the last reload has failed; empty if it has succeeded
///     address-NAME          see `LastAddresses`
///
/// Any other file may be on one of those mounts or on a failed disk, where reading it never ends.
package enum RuntimeDirectory {
  /// The variable in which systemd names it, and the supervisor passes it on.
  private static let variable = "RUNTIME_DIRECTORY"

  /// Nil in an MDS that systemd has not started. Call `prepare` first.
  package static let path = getenv(variable).map { String(cString: $0) }

  /// Chooses and creates the directory. It blocks.
  /// - Parameter file: the daemon's configuration, which need not be readable.
  /// - Throws: if another user could change the directory.
  package static func prepare(for file: String) throws(StartError) {
    if let given = getenv(variable) {
      mkdir(given, 0o700)
      return
    }
    var chosen = standardPath(for: file)
    switch within(.seconds(5), { try? NodeSettings.load(file: file) }) ?? nil {
    case .mds: return
    case .peer(let peer): chosen = peer.runtimeDirectory ?? chosen
    // A peer whose mounts wait starts with the configuration that it has left there.
    case nil: if access(chosen, F_OK) != 0 { return }
    }
    var status = stat()
    mkdir(chosen, 0o700)
    guard lstat(chosen, &status) == 0, status.st_mode & (S_IFMT | 0o022) == S_IFDIR,
      status.st_uid == geteuid()
    else {
      throw StartError(
        "runtime_dir \(chosen): use a directory on tmpfs that only the peer's user can write"
      )
    }
    setenv(variable, chosen, 1)
  }

  /// The default. It depends on the configuration's path, so that several peers can share a host.
  static func standardPath(for file: String) -> String {
    let packaged = "/run/p2pnfs"
    let isRunWritable = access("/run", W_OK) == 0
    if file == "/etc/p2pnfs/peer.yml", isRunWritable || access(packaged, W_OK) == 0 {
      return packaged
    }
    let absolute =
      file.hasPrefix("/") ? file : FileManager.default.currentDirectoryPath + "/" + file
    let hash = xxh3Hash64(ByteBuffer(string: "\(geteuid()) \(absolute)"), seed: 0)
    return (isRunWritable ? packaged : "/dev/shm/p2pnfs") + "-" + String(hash, radix: 16)
  }

  /// Whether a previous process has left mounts, which wait until this one serves.
  package static let hasWaitingMounts = hasMounts

  static var hasMounts: Bool {
    path.flatMap { try? FileManager.default.contentsOfDirectory(atPath: $0) }?
      .contains { $0.hasPrefix("mounts-") } ?? false
  }

  package static func read(_ name: String, in path: String? = path) -> [UInt8]? {
    path.flatMap { try? WholeFile.read($0 + "/" + name) }
  }

  /// Replaces a file, or removes it if `bytes` is nil. `MountStore` reports a full directory.
  package static func write(_ bytes: [UInt8]?, to name: String, in path: String? = path) {
    guard let file = path.map({ $0 + "/" + name }), bytes != read(name, in: path) else { return }
    if let bytes { try? WholeFile.replace(file, with: bytes) } else { unlink(file) }
  }
}

/// Runs a call that may block for ever.
/// - Returns: nil if it has not returned within `limit`. It then continues in the background.
@discardableResult
package func within<Value: Sendable>(_ limit: Duration, _ call: @escaping @Sendable () -> Value)
  -> Value?
{
  TimedBlockingCalls(timeLimit: limit) { _ in }.run(call)
}
