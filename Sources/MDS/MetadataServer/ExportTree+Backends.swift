import Exports
import Filer
import FilerClients
import LocalDisk

/// The kinds of storage that the MDS exports.
extension ExportTree {
  /// Serves the local directories and the filers among the definitions of `disk`.
  convenience init(disk: PosixTree) {
    let filers = FilerExports(
      key: disk.key, store: disk.store, accounts: disk.accounts, problems: disk.problems
    ) { [events = disk.events] in events.observer }
    self.init(root: DiskBackend(disk), mounted: [FilerBackend(filers)])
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
