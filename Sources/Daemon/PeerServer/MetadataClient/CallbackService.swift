import NFSClient
import NFSState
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
    let finish = { @Sendable [client, delegations = recalls.delegations] in
      reply()
      for recall in delegations { client.returnDelegation(recall.stateid, of: recall.fh) }
    }
    // Do not acknowledge the callback or return a delegation until all READ replies that were sent
    // under the revoked grants have been delivered.
    if let revoked = recalls.revoked {
      client.grants.afterReplies(on: revoked, finish)
    } else {
      finish()
    }
  }
}

/// Applies the recalls and revocations of one CB_COMPOUND and records what they affected.
private final class Recalls: CallbackHandler {
  /// Delegations to be returned.
  private(set) var delegations: [CB_RECALL4args] = []
  /// The fence tags of the revoked grants, or nil if the callback revoked nothing.
  private(set) var revoked: Set<UInt64>?
  private let grants: GrantStore
  private let directories: DirectoryLease

  init(grants: GrantStore, directories: DirectoryLease) {
    self.grants = grants
    self.directories = directories
  }

  /// The MDS sends CB_RECALL_ANY when the directory log has a new entry.
  func someRecalled(_: CB_RECALL_ANY4args) { directories.requestSync() }

  func grantsRevoked(_ arguments: CB_PROXY_REVOKE4args) -> Nfsstat4 {
    revoked = (revoked ?? []).union(grants.revoke(arguments))
    return .NFS4_OK
  }

  func delegationRecalled(_ arguments: CB_RECALL4args) -> Nfsstat4 {
    var arguments = arguments
    arguments.fh = arguments.fh.detached()
    revoked = (revoked ?? []).union(grants.recall(arguments.fh))
    delegations.append(arguments)
    return .NFS4_OK
  }
}
