import Foundation
import Support

/// The directory in RAM in which a peer leaves what its next process needs to continue the node's
/// mounts. Like those mounts, it lasts until the host reboots.
///
///     mounts-ID             the journal of `MountStore`, while there are mounts
///     remote-mounts         exists while other hosts have mounts, for `p2pnfs leave`
///     identity, serve-off   copies of the files in `cache.path`
///     *.yml, *_file         see `LastConfiguration`; an MDS has these too
///     reload                why the last reload has failed; empty if it has succeeded
///     address-NAME          see `LastAddresses`
///
/// Any other file may be on one of those mounts or on a failed disk, where reading it never ends.
package enum RuntimeDirectory {
  /// Nil if the service manager provides no such directory.
  package static let path = getenv("RUNTIME_DIRECTORY").map { String(cString: $0) }

  /// Whether clients may mount this peer. Without the directory, their locks would depend
  /// on `cache.path`, and a restart on its disk and the name service. Test clusters accept that.
  package static let allowsMounts = path != nil || getenv("P2PNFSD_MOUNTS_IN_CACHE") != nil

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
