import AdminAPI
import AdminServer
import NFSServer
import NFSState
import Settings
import Support
import Telemetry

/// Lists clients with their state, and evicts them.
extension MetadataCluster {
  package func clients() -> [ClientDocument] {
    let operations = service.operations
    let now = now
    let lease = Duration.seconds(Int64(operations.policy.leaseSeconds))
    let records = service.sessions.withTable { $0.confirmedClients }
    let listed = Dictionary(grouping: service.problems.active, by: \.kind)
    let outside = Set(records.map(\.address).filter(operations.selector.isOutsideLocalities))
    let documents = operations.withState { state in
      records.map { record in
        let held = state.index.clients.holdings(of: record.clientid)
        let address = IPAddress(bytes: record.address).map { "\($0)" } ?? "?"
        var document = ClientDocument(
          address: address, name: String(decoding: record.owner.ownerid, as: UTF8.self),
          isPeer: held.isDataServer,
          leaseSecondsLeft: Int(max(.zero, record.renewed + lease - now) / .seconds(1)),
          sessions: record.sessions.count)
        document.opens = held.opens
        document.locks = held.locks
        document.delegations = held.delegations
        document.layouts = held.layouts
        document.grants = held.grants
        document.notes = ClientDocument.notes(
          on: document, state.layoutUsage[record.clientid],
          isOutside: outside.contains(record.address), problems: listed)
        return document
      }
    }
    return documents.sorted { ($0.address, $0.name) < ($1.address, $1.name) }
  }

  package func expire(client: String) throws(AdminRefusal) {
    guard let address = IPAddress(client) else {
      throw .invalid("the client must be given as an IPv4 or IPv6 address")
    }
    guard service.operations.revoker.evict(clientsAt: address.host) > 0 else {
      throw .absent("no client at \(address): see 'p2pnfs clients'")
    }
  }
}

extension ClientDocument {
  /// Returns short notes on what keeps a client from working normally.
  /// - Parameter problems: the current problems by the name of their kind.
  fileprivate static func notes(
    on client: ClientDocument, _ usage: LayoutUsage?, isOutside: Bool, problems: [String: [Problem]]
  ) -> [String] {
    func listed(_ kind: Problem.Kind, _ subject: String) -> Problem? {
      problems[kind.name]?.first { $0.subject == Problem(kind, subject: subject).subject }
    }
    var notes: [String] = []
    if usage?.lacksLayoutSupport == true { notes.append("asks for no layouts") }
    if let restriction = usage?.restriction {
      notes.append("did not reach \(Endpoint(restriction.address)?.description ?? "its peer")")
    }
    if isOutside, usage?.hasRequestedLayout == true { notes.append("outside localities") }
    if let duplicate = listed(.duplicateClientName, client.name) {
      notes.append("duplicate name (\(duplicate.detail))")
    }
    return notes
  }
}
