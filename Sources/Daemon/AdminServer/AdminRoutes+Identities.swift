import AdminAPI
import Hummingbird
import Telemetry

/// The node identities of an MDS.
public protocol IdentitySource: Sendable {
  /// Returns all identities, sorted by name.
  func list() -> [IdentityDocument]
  /// Revokes or forgets the identities that match a name, member ID or address. Returns them once
  /// the change is on disk.
  /// - Parameter caller: the operator, for the audit log.
  func perform(_ action: IdentityAction, on node: String, by caller: String) async
    -> Result<[IdentityDocument], AdminRefusal>
}

extension AdminRoutes {
  func addIdentities(to router: Router<AdminContext>) {
    router.get("v1/identities") { _, _ -> Response in
      guard let identities = source.identities else { return noCluster }
      return AdminResponses.json { try JSONText.encoded(identities.list(), isPretty: true) }
    }
    for action in IdentityAction.allCases {
      router.post("v1/identities/{node}/\(action.rawValue)") { _, context -> Response in
        guard let identities = source.identities else { return noCluster }
        let node = context.parameters.get("node") ?? ""
        switch await identities.perform(action, on: node, by: context.caller) {
        case .success(let ended):
          return AdminResponses.json { try JSONText.encoded(ended, isPretty: true) }
        case .failure(let refusal): return AdminResponses.refusal(refusal)
        }
      }
    }
  }
}
