import AdminAPI
import AdminServer
import Exports
import Kerberos
import Settings
import Telemetry

/// Explains for `p2pnfs why` what the MDS knows about a client's use of Kerberos. May block.
struct KerberosExplainer {
  private let service: any ServerParts
  private let client: IPAddress

  init(_ service: any ServerParts, client: IPAddress) {
    self.service = service
    self.client = client
  }

  private var hasAuthenticated: Bool {
    service.sessions.withTable { $0.confirmedClients }.contains {
      $0.address == client.host && $0.usesKerberos
    }
  }

  /// Whether a mount without `sec=` would use Kerberos. It takes the first flavor that works.
  func isUsed(for object: ExportedObject) -> Bool {
    let flavors = object.clientOptions(at: client.host).flatMap(\.flavors)
    guard let first = flavors.first else { return object.requiresKerberos }
    return !flavors.contains(.sys) || first != .sys && hasAuthenticated
  }

  /// Lists the faults at the client, at the MDS, and at the peer that the client should read from.
  /// - Returns: nil unless the export has a Kerberos flavor.
  func notes(on choice: ChoiceDocument, reports: () -> [PeerReport]) throws(AdminRefusal)
    -> [String]?
  {
    let flavors = try FileSelection.object(at: choice.path, in: service.operations.fileSystem)
      .object.clientOptions(at: client.host).flatMap(\.flavors)
    guard flavors.contains(where: { $0 != .sys }) else { return nil }
    let local = choice.candidates.filter { ["same address", "same node"].contains($0.distance) }
    let peers = Set((local + choice.candidates.prefix(1)).map(\.name))
    let sources =
      [("the MDS", service.problems.active)]
      + reports().filter { peers.contains($0.name) }.map { ($0.name, $0.problems) }
    var notes = sources.flatMap { node, problems in
      problems.filter(isRelevant).map { "\(node) reports: \($0)" }
    }
    if notes.isEmpty, !hasAuthenticated {
      let remedy = Problem.Kind.kerberosNotUsed.remedy
      notes.append("the client has not authenticated; if its mount fails: \(remedy)")
    }
    let list = flavors.map(\.rawValue).joined(separator: ":")
    return ["the export has sec=\(list); clients need the ID domain \(IDMap.domain ?? "?")"] + notes
  }

  private func isRelevant(_ problem: Problem) -> Bool {
    (problem.kind.hasPrefix("kerberos_") || problem.kind == Problem.Kind.idDomainMismatch.name)
      && (!problem.subject.hasPrefix("client ") || problem.subject == "client \(client)")
  }
}
