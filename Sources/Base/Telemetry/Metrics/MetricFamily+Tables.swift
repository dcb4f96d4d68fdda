import Support

extension MetricFamily {
  /// The gauge `p2pnfs_table_entries`, with one sample for each table.
  public static func tables(_ sizes: [TableSize]) -> MetricFamily {
    .family(
      "table_entries", "Entries in each internal table; see docs/internals/code.md.", .gauge,
      "table",
      sizes.sorted { $0.name < $1.name }.map { ($0.name, $0.entries) })
  }
}
