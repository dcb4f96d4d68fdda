import ClusterWire
import NFSv4
import ONCRPC
import Support
import Synchronization

/// Remembers who has last read each file or directory while `p2pnfs top` is watching, so that a
/// FETCH can tell the MDS whom it is for. The MDS uses that only for statistics.
package final class FetchUsers: Sendable {
  private let isOn = Atomic(false)
  private let users = TableLock(BoundedCache<NfsFh4, UInt32>(capacity: 1024))

  var count: Int { users.withLock { $0.count } }

  package var isWanted: Bool { isOn.load(ordering: .relaxed) }

  /// Applies `ReportReply.wantsUsers`.
  package func turn(on: Bool) {
    if isOn.exchange(on, ordering: .relaxed), !on { users.withLock { $0.removeAll() } }
  }

  /// Records a reader. A credential has no room for a Kerberos principal, so its user is unknown.
  package func record(_ principal: RPCPrincipal, reading object: ObjectID) {
    guard isWanted else { return }
    let uid: UInt32? = if case .sys(let uid, _, _) = principal { uid } else { nil }
    users.withLock { $0[object.handle.detached()] = uid }
  }

  /// Returns the credential for a FETCH to the MDS.
  func credential(for file: BlockFile1) -> OpaqueAuth {
    guard isWanted else { return .none }
    let handle = ObjectID(wire: file.fh.bytes, change: file.change).handle
    return users.withLock { $0.use(handle) }.map { AuthsysParms(uid: $0, gid: 0).credential }
      ?? .none
  }
}
