import Linux
import NFSv4
import Support
import Synchronization

/// An immutable snapshot of the exports and their namespace. Each reload replaces it.
package final class ExportTable: Sendable {
  package enum Entry: Sendable {
    case served(any BackendExport)
    case waiting(WaitingExport)

    package var export: (any BackendExport)? {
      if case .served(let export) = self { export } else { nil }
    }

    package var waiting: WaitingExport? {
      if case .waiting(let export) = self { export } else { nil }
    }

    package var storage: StorageKind {
      switch self {
      case .served(let export): export.storage
      case .waiting(let export): export.definition.storage
      }
    }

    /// Whether the pseudo file system ignores it, because its directory is missing.
    package var isHidden: Bool { waiting?.isMissing == true && !storage.isExternal }
    var isListed: Bool { waiting?.isListed != false || storage.isExternal }
    var isMountPoint: Bool { storage.isExternal || export?.isMountPoint == true }

    /// Returns the export in service.
    /// - Throws: NFS4ERR_DELAY if it waits; NFS4ERR_STALE if its directory is missing.
    package func served() throws(Nfsstat4) -> any BackendExport {
      switch self {
      case .served(let export): return export
      case .waiting(let export): throw export.isMissing ? .NFS4ERR_STALE : .NFS4ERR_DELAY
      }
    }
  }

  /// The part of a table that depends only on the definitions.
  struct Layout: Sendable {
    let definitions: [ExportDefinition]
    let ids: [UInt32]
    let pseudo: PseudoFileSystem
    /// For each export ID, the index of the export and of its directory in the pseudo file system.
    private(set) var byID: [UInt32: (export: Int, node: Int)] = [:]

    /// - Throws: for invalid pseudo paths and for export IDs that collide.
    init(_ definitions: [ExportDefinition]) throws(StorageError) {
      self.definitions = definitions
      ids = definitions.map(\.exportID)
      pseudo = try PseudoFileSystem(definitions)
      for (index, definition) in definitions.enumerated() {
        guard let node = pseudo.directories.firstIndex(where: { $0.export == index }) else {
          throw StorageError("pseudo path \(definition.pseudo): not in the namespace")
        }
        if let other = byID.updateValue((index, node), forKey: ids[index]) {
          throw StorageError(
            "pseudo paths \(definitions[other.export].pseudo) and \(definition.pseudo): their "
              + "export IDs collide; choose another path for one of them")
        }
      }
    }
  }

  /// Identifies a directory by its mount and inode, however its name is spelled.
  package struct Place: Hashable {
    private let mount: UInt64
    private let inode: InodeKey

    package init(_ status: FileStatus) {
      mount = status.mnt_id
      inode = InodeKey(status)
    }
  }

  private static let lastSerial = Atomic(0)

  /// No other table has the same.
  package let serial = lastSerial.add(1, ordering: .relaxed).newValue
  let pseudo: PseudoFileSystem
  /// The states of the configured exports, in the order of `definitions`.
  let entries: [Entry]
  /// The exports that are served.
  package let exports: [any BackendExport]
  private let layout: Layout
  /// For each export ID, the pseudo directories of the nested exports and of the way to them.
  private let places: [UInt32: [Place: Int]]

  /// - Parameter previous: the table that this one replaces, and the time as a change attribute.
  init(_ layout: Layout, entries: [Entry], after previous: (table: ExportTable, now: Changeid4)?) {
    var pseudo = layout.pseudo
    pseudo.setChanges(
      listing: zip(layout.definitions, entries).map { $1.isListed ? $0.pseudo : "" })
    if let previous { pseudo.succeed(previous.table.pseudo, at: previous.now) }
    self.pseudo = pseudo
    self.layout = layout
    self.entries = entries
    exports = entries.compactMap(\.export)
    var places: [UInt32: [Place: Int]] = [:]
    for inner in entries.compactMap(\.export) {
      let nodes = Array(
        sequence(first: layout.byID[inner.id]?.node ?? 0) { pseudo.directories[$0].parent })
      for (depth, (place, node)) in zip(inner.lineage, nodes).enumerated().dropFirst() {
        guard let outer = pseudo.directories[node].export.flatMap({ entries[$0].export }),
          outer.lineage.first == place
        else { continue }
        places[outer.id, default: [:]].merge(zip(inner.lineage, nodes).prefix(depth)) { $1 }
      }
    }
    self.places = places
  }

  /// Returns the table in which one export has another state.
  func replacing(id: UInt32, with entry: Entry) -> ExportTable {
    let entries = zip(layout.ids, entries).map { $0 == id ? entry : $1 }
    return ExportTable(layout, entries: entries, after: (self, HostClock.change()))
  }

  /// The configured exports, including those that wait.
  package var definitions: [ExportDefinition] { layout.definitions }

  var waiting: [WaitingExport] { entries.compactMap(\.waiting) }

  func ids(where isIncluded: (ExportDefinition) -> Bool) -> [UInt32] {
    zip(layout.ids, definitions).filter { isIncluded($1) }.map(\.0)
  }

  package func entry(id: UInt32) -> Entry? { layout.byID[id].map { entries[$0.export] } }

  /// Returns the entry of the export that a filehandle names, without verifying the handle.
  func entry(claimedBy handle: NfsFh4) -> Entry? {
    Filehandle.exportID(claimedBy: handle).flatMap(entry(id:))
  }

  package func export(id: UInt32) -> (any BackendExport)? { entry(id: id)?.export }

  package func definition(id: UInt32) -> ExportDefinition? {
    layout.byID[id].map { definitions[$0.export] }
  }

  package func node(id: UInt32) -> PseudoNode? {
    layout.byID[id].map { PseudoNode(table: self, index: $0.node) }
  }

  var root: PseudoNode { PseudoNode(table: self, index: 0) }

  /// Returns the pseudo directory with this `PseudoNode.handleID`.
  func node(fileid: UInt64) -> PseudoNode? {
    let signed = Int(truncatingIfNeeded: fileid)
    let index = signed < 0 ? signed : pseudo.index(ofFileid: fileid)
    return index.map { PseudoNode(table: self, index: $0) }
  }

  /// Returns the empty directory that replaces an unexported mount.
  /// - Parameter hash: identifies the mount point.
  package func placeholder(hash: UInt64) -> PseudoNode {
    PseudoNode(table: self, index: ~Int(hash >> 1))
  }

  /// Returns the pseudo directory that a directory of an export is. A name cannot tell, because a
  /// file system may ignore case, normalize names or have short ones.
  package func node(at directory: FileStatus, in export: some BackendExport) -> PseudoNode? {
    places[export.id]?[Place(directory)].map { PseudoNode(table: self, index: $0) }
  }

  /// Returns the pseudo directory of an export; nil if it is no longer served.
  package func node(of export: some BackendExport) -> PseudoNode? {
    guard let found = layout.byID[export.id], entries[found.export].export === export else {
      return nil
    }
    return PseudoNode(table: self, index: found.node)
  }
}
