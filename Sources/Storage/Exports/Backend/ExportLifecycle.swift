/// An export in service, as its back end keeps it. No property blocks.
package protocol BackendExport: AnyObject, Sendable {
  var storage: StorageKind { get }
  var id: UInt32 { get }
  /// The current rules.
  var definition: ExportDefinition { get }
  /// Whether its file system or its filer has responded to the last check.
  var isResponsive: Bool { get }
  var filerTraffic: FilerTraffic? { get }
  /// Whether its directory is the root of a file system of its own.
  var isMountPoint: Bool { get }
  /// Its root and the directories above it on this host, as many as the pseudo path has.
  var lineage: [ExportTable.Place] { get }

  /// Whether it serves the directory that a definition names. May block.
  func serves(_ definition: ExportDefinition) -> Bool
}

/// Why an export stops.
package enum StopReason {
  /// A reload has removed or replaced it.
  case withdrawn
  /// A reload has replaced its entry while it was starting, so it has never served.
  case unused
  /// The server stops, and its next run may resume the opens and locks.
  case shutdown
}

/// Starts, updates and stops the exports of one back end when `ExportCatalog` says so. All methods
/// may block.
package protocol ExportLifecycle: Sendable {
  var storage: StorageKind { get }

  // MARK: A reload

  /// Whether a reload should keep an export for a definition with the same ID. It changes nothing,
  /// because the reload may still fail.
  func mayKeep(_ export: any BackendExport, for definition: ExportDefinition) -> Bool
  /// Opens an export for a reload that may still fail.
  /// - Returns: nil if the export must start in the background.
  /// - Throws: why it cannot be served.
  func open(_ definition: ExportDefinition) throws(StorageError) -> (any BackendExport)?
  /// Prepares the back end's exports in a table that is about to be served.
  /// - Throws: an error that fails the reload, before anything has changed.
  func willReload(from previous: ExportTable, to next: ExportTable) throws(StorageError)
  /// Called when that table is being served.
  func didReload(from previous: ExportTable, to next: ExportTable)
  /// Applies a definition to an export of external storage that a reload has kept.
  /// - Returns: false if the definition leads to another directory, so that it must be replaced.
  func update(_ export: any BackendExport, to definition: ExportDefinition) -> Bool

  // MARK: An export that waits

  /// Starts an export, on a thread of its own.
  /// - Throws: why it cannot be served.
  func start(_ definition: ExportDefinition) throws(StorageError) -> any BackendExport
  /// Prepares a result of `start` that is about to be served. No reload runs meanwhile.
  /// - Throws: an error that keeps the export waiting.
  func willServe(_ export: any BackendExport) throws(StorageError)
  /// Called when that export is being served.
  func didServe(_ export: any BackendExport)

  /// Stops an export that is not in the table.
  func stop(_ export: any BackendExport, because reason: StopReason)
}
