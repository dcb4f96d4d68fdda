import Accounts
import Exports
import Filer
import FilerClients
import Linux
import LocalDisk
import Logging

/// Creates the back ends of the MDS. The one for local disks comes with the first export on one.
struct StorageAssembly: Sendable {
  private let catalog: ExportCatalog
  private let accounts: NameService
  private let options: DiskOptions
  private let logger: Logger
  /// The back ends that have opened exports at the start.
  private let opened: [any StorageBackend]

  /// Loads the first exports into an empty catalog, and opens those on local disks. It blocks.
  init(
    exports: [ExportDefinition], catalog: ExportCatalog, accounts: NameService,
    options: DiskOptions, logger: Logger
  ) throws(StorageError) {
    self.catalog = catalog
    self.accounts = accounts
    self.options = options
    self.logger = logger
    if Self.needsDisk(exports) {
      opened = [
        try PosixTree(
          exports: exports, catalog: catalog, accounts: accounts, logger: logger, options: options)
      ]
    } else {
      opened = []
      try catalog.load(exports, in: [], obstacles: [:])
      // The next leader must not compare its exports with directories that are no longer served.
      let portability = ExportPortability(store: catalog.store, options: options)
      try portability.takeOver(portability.published(), with: exports, logger: logger)
      try portability.publish([])
    }
  }

  /// The descriptors of the whole process, which connections use too.
  var descriptors: DescriptorBudget { options.descriptors }

  /// Connects to the filers, and returns the tree of all exports. Call it once. It blocks.
  func makeTree() -> ExportTree {
    let filers = FilerBackend(catalog, accounts: accounts)
    return ExportTree(
      catalog, backends: opened + [filers], owners: accounts, tableNames: PosixTree.tableNames)
  }

  /// Adds the back ends that the tree needs before it can reload these exports. It blocks, and two
  /// calls must not overlap.
  func addBackends(for exports: [ExportDefinition], to tree: ExportTree) throws(StorageError) {
    guard Self.needsDisk(exports), tree.backend(.disk) == nil else { return }
    tree.add(try PosixTree(catalog: catalog, accounts: accounts, logger: logger, options: options))
  }

  private static func needsDisk(_ exports: [ExportDefinition]) -> Bool {
    exports.contains { $0.storage == .disk }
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
