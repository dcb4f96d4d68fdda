import Accounts
import Logging
import NFSv4
import Telemetry
import Testing
import VFS

@testable import Exports
@testable import LocalDisk

extension ExportTree {
  /// The back end of local disks, which the tree must have.
  var disk: PosixTree {
    guard let disk = backend(.disk) as? PosixTree else { preconditionFailure("no local disks") }
    return disk
  }
}

extension PosixTree {
  /// Creates a tree with a catalog of its own.
  /// - Parameter store: by default the state directory.
  convenience init(
    exports: [ExportDefinition], stateDirectory: String, store: (any StateStore)? = nil,
    logger: Logger, options: Options = Options()
  ) throws(StorageError) {
    let problems = ProblemTracker(logger: logger)
    let catalog = try ExportCatalog(
      stateDirectory: stateDirectory,
      store: store ?? DirectoryStateStore(directory: stateDirectory), problems: problems)
    try self.init(
      exports: exports, catalog: catalog, accounts: NameService(problems: problems, keytab: nil),
      logger: logger, options: options)
  }

  /// The exports as clients see them, with the pseudo file system.
  var exported: ExportTree { ExportTree(self) }

  var problems: ProblemTracker { catalog.problems }

  func walk(_ path: String, for caller: Caller = rootCaller) throws(Nfsstat4) -> PosixObject {
    try local(exported.walk(path, for: caller))
  }

  private func local(_ object: ExportedObject) throws(Nfsstat4) -> PosixObject {
    if let local = object.disk { return local }
    Issue.record("a test that reaches a pseudo directory must use `exported`")
    throw .NFS4ERR_SERVERFAULT
  }
}

/// Resolves names through `ExportTree`, and returns the objects of the disk.
extension PosixTree: NamespaceReading {
  public func root() throws(Nfsstat4) -> PosixObject { try local(exported.root()) }

  public func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> PosixObject {
    try local(exported.object(handle, for: caller))
  }

  public func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> PosixObject {
    try local(exported.objectUnchecked(handle))
  }

  public func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> PosixObject? {
    try exported.cachedObject(handle, for: caller)?.disk
  }

  public func lookup(_ name: [UInt8], in directory: PosixObject, for caller: Caller)
    throws(Nfsstat4) -> PosixObject
  {
    try local(exported.lookup(name, in: ExportedObject(directory), for: caller))
  }

  public func cachedLookup(_ name: [UInt8], in directory: PosixObject, for caller: Caller)
    throws(Nfsstat4) -> PosixObject?
  {
    try exported.cachedLookup(name, in: ExportedObject(directory), for: caller)?.disk
  }

  public func parent(of directory: PosixObject, for caller: Caller) throws(Nfsstat4) -> PosixObject
  {
    try local(exported.parent(of: ExportedObject(directory), for: caller))
  }

  public func otherHandles(of object: PosixObject) -> [NfsFh4] {
    exported.otherHandles(of: ExportedObject(object))
  }

  public func readLink(_ object: PosixObject, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    try exported.readLink(ExportedObject(object), for: caller)
  }

  public func readDirectory(
    _ directory: PosixObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    try exported.readDirectory(
      ExportedObject(directory), after: cookie, mask: mask, for: caller, body)
  }

  public func listingVersion(of directory: PosixObject, for caller: Caller) throws(Nfsstat4)
    -> Int64?
  {
    try exported.listingVersion(of: ExportedObject(directory), for: caller)
  }
}
