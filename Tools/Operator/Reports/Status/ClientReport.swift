import AdminAPI
import Terminal

/// Formats the output of `p2pnfs clients`.
public enum ClientReport {
  /// Returns a table with one row per client.
  public static func table(_ clients: [ClientDocument]) -> String {
    guard !clients.isEmpty else { return "No clients." }
    let rows = clients.map { client in
      [
        client.address, client.isPeer ? "peer" : "client", "\(client.opens)", "\(client.locks)",
        "\(client.delegations)", "\(client.layouts)", "\(client.grants)",
        Quantity.duration(client.leaseSecondsLeft),
        ([client.name] + client.notes).joined(separator: "; "),
      ]
    }
    let headings = [
      "ADDRESS", "TYPE", "OPENS", "LOCKS", "DELEGATIONS", "LAYOUTS", "GRANTS", "LEASE", "NAME",
    ]
    return TextTable.lines([headings] + rows, alignedRight: [2, 3, 4, 5, 6, 7])
      .joined(separator: "\n")
  }
}
