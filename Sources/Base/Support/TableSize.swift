/// The number of entries in one long-lived table: a sample of `p2pnfs_table_entries`.
///
/// The owner of a table lists it in a `tableSizes` property, and each role concatenates the lists
/// of its parts. Every name needs a row in docs/internals/code.md; a test checks that.
public struct TableSize: Hashable, Sendable {
  /// The value of the `table` label, in snake case. It is unique within a role.
  public let name: String
  /// The current number of entries.
  public let entries: Int

  /// Creates a sample. Pass the name as a string literal, so that the test finds it.
  public init(_ name: String, _ entries: Int) {
    self.name = name
    self.entries = entries
  }
}
