import Glibc

/// The bound of the tables that keep an entry for each file that peers have fetched.
enum FileTableLimit {
  /// Returns a table's usual number of entries, unless P2PNFS_FILE_TABLE_LIMIT is lower. The soak
  /// test sets that variable, so that the tables are full early in its run.
  static func entries(usually usual: Int) -> Int {
    let wanted = getenv("P2PNFS_FILE_TABLE_LIMIT").flatMap { Int(String(cString: $0)) }
    return max(1, min(wanted ?? usual, usual))
  }
}
