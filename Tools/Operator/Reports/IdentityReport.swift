import AdminAPI
import Terminal

/// The text of `p2pnfs peers identities`.
public enum IdentityReport {
  /// Returns a table with a header and one row for each identity.
  public static func table(_ identities: [IdentityDocument]) -> String {
    let rows: [[String]] = identities.map { [$0.name, $0.id, $0.address, $0.state.rawValue] }
    return TextTable.lines([["NAME", "ID", "ADDRESS", "STATE"]] + rows).joined(separator: "\n")
  }
}
