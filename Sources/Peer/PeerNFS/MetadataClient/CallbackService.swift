import Coherence
import NFSClient
import NFSv4
import ONCRPC
import RPC

/// Handles callbacks from the MDS on the session's backchannel (RFC 8881 §20).
struct CallbackService: RPCService {
  let client: MetadataClient

  func opened(_ connection: RPCConnection) {}
  func closed(_ connection: RPCConnection) {}

  func received(_ call: RPCCall, on connection: RPCConnection) {
    let recalls = Recalls(grants: client.grants, directories: client.directories)
    guard let reply = client.session.execute(call, on: connection, handler: recalls) else { return }
    reply()
    for recall in recalls.delegations { client.returnDelegation(recall.stateid, of: recall.fh) }
  }
}

/// Applies the recalls and revocations of one CB_COMPOUND and records what they affected.
private final class Recalls: CallbackHandler {
  /// Delegations to be returned.
  private(set) var delegations: [CB_RECALL4args] = []
  private let grants: GrantStore
  private let directories: DirectoryLease

  init(grants: GrantStore, directories: DirectoryLease) {
    self.grants = grants
    self.directories = directories
  }

  /// The MDS sends CB_RECALL_ANY when the directory log has a new entry.
  func someRecalled(_: CB_RECALL_ANY4args) { directories.requestSync() }

  func grantsRevoked(_ arguments: CB_PROXY_REVOKE4args) -> Nfsstat4 {
    grants.revoke(arguments)
    return .NFS4_OK
  }

  func delegationRecalled(_ arguments: CB_RECALL4args) -> Nfsstat4 {
    var arguments = arguments
    arguments.fh = arguments.fh.detached()
    grants.recall(arguments.fh)
    delegations.append(arguments)
    return .NFS4_OK
  }
}
