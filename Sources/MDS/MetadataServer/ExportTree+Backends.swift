import Exports
import Filer
import FilerClients
import LocalDisk

/// The kinds of storage that the MDS exports.
extension ExportTree {
  /// Serves the local directories and the filers in the catalog of `disk`.
  convenience init(disk: PosixTree) {
    let filers = FilerBackend(disk.catalog, accounts: disk.accounts)
    self.init(disk.catalog, backends: [disk, filers], owners: disk.accounts)
  }

  /// Checks that this machine could take over the exports from the leader. May block.
  /// - Throws: an error that names the export, the reason and the remedy.
  static func checkPortability(of definitions: [ExportDefinition], store: any StateStore)
    throws(StorageError)
  {
    try PosixTree.checkPortability(of: definitions, store: store)
    try FilerExports.checkPortability(of: definitions, store: store)
  }
}
