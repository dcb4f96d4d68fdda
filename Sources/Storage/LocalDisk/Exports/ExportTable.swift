import Exports
import Linux
import NFSv4
import Support
import Synchronization
import VFS

/// An immutable snapshot of the exports and their namespace. Each reload replaces it.
package final class ExportTable: Sendable {
  package enum Entry: Sendable {
    case served(Export)
    case waiting(WaitingExport)
    /// Another back end serves it, so its directory in the pseudo file system is a mount point.
    case foreign

    package var export: Export? { if case .served(let export) = self { export } else { nil } }
    var waiting: WaitingExport? { if case .waiting(let export) = self { export } else { nil } }
    package var isForeign: Bool { if case .foreign = self { true } else { false } }
    var isMissing: Bool { waiting?.isMissing == true }
    package var isListed: Bool { waiting?.isListed != false }

    /// - Parameter obstacle: why the file system is unavailable, so that `open` could block.
    package init(
      _ definition: ExportDefinition, obstacle: StorageError?,
      open: () throws(StorageError) -> Export
    ) {
      do throws(StorageError) {
        if let obstacle { throw obstacle }
        self = .served(try open())
      } catch {
        self = .waiting(WaitingExport(definition, reason: error))
      }
    }
  }

  /// Identifies a directory by its mount and inode, however its name is spelled.
  struct Place: Hashable {
    private let mount: UInt64
    private let inode: InodeKey

    init(_ status: FileStatus) {
      mount = status.mnt_id
      inode = InodeKey(status)
    }
  }

  private static let lastSerial = Atomic(0)

  /// No other table has the same.
  package let serial = lastSerial.add(1, ordering: .relaxed).newValue
  package let pseudo: PseudoFileSystem
  /// The configured exports, with their IDs and states in the same order.
  package let definitions: [ExportDefinition]
  let ids: [UInt32]
  package let entries: [Entry]
  /// The exports that are served.
  package let exports: [Export]
  /// For each export ID, the index of the export and of its directory in the pseudo file system.
  private let byID: [UInt32: (export: Int, node: Int)]
  /// For each export ID, the pseudo directories of the nested exports and of the way to them.
  private let places: [UInt32: [Place: Int]]

  /// - Parameters:
  ///   - previous: the table that this one replaces, and the time of the reload as a change
  ///     attribute.
  ///   - make: returns the entry for a definition.
  /// - Throws: for invalid pseudo paths and for export IDs that collide.
  package init(
    _ definitions: [ExportDefinition], after previous: (table: ExportTable, now: Changeid4)? = nil,
    make: (ExportDefinition) -> Entry
  ) throws(StorageError) {
    var pseudo = try PseudoFileSystem(definitions)
    var entries: [Entry] = []
    var byID: [UInt32: (export: Int, node: Int)] = [:]
    for (index, definition) in definitions.enumerated() {
      guard let node = pseudo.directories.firstIndex(where: { $0.export == index }) else {
        throw StorageError("pseudo path \(definition.pseudo): not in the namespace")
      }
      if let other = byID.updateValue((index, node), forKey: definition.exportID) {
        throw StorageError(
          "pseudo paths \(definitions[other.export].pseudo) and \(definition.pseudo): their "
            + "export IDs collide; choose another path for one of them")
      }
      entries.append(definition.filer == nil ? make(definition) : .foreign)
    }
    pseudo.setChanges(listing: zip(definitions, entries).map { $1.isListed ? $0.pseudo : "" })
    if let previous { pseudo.succeed(previous.table.pseudo, at: previous.now) }
    self.pseudo = pseudo
    self.definitions = definitions
    self.entries = entries
    ids = definitions.map(\.exportID)
    exports = entries.compactMap(\.export)
    self.byID = byID
    var places: [UInt32: [Place: Int]] = [:]
    for inner in entries.compactMap(\.export) {
      let nodes = Array(
        sequence(first: byID[inner.id]?.node ?? 0) { pseudo.directories[$0].parent })
      for (depth, (place, node)) in zip(inner.lineage, nodes).enumerated().dropFirst() {
        guard let outer = pseudo.directories[node].export.flatMap({ entries[$0].export }),
          outer.lineage.first == place
        else { continue }
        places[outer.id, default: [:]].merge(zip(inner.lineage, nodes).prefix(depth)) { $1 }
      }
    }
    self.places = places
    for export in exports where node(of: export)?.children.allSatisfy(\.children.isEmpty) == false {
      export.hasDeepExports.store(true, ordering: .releasing)
    }
  }

  package func entry(id: UInt32) -> Entry? { byID[id].map { entries[$0.export] } }

  package func export(id: UInt32) -> Export? { entry(id: id)?.export }

  package func definition(id: UInt32) -> ExportDefinition? {
    byID[id].map { definitions[$0.export] }
  }

  package func node(id: UInt32) -> PseudoNode? {
    byID[id].map { PseudoNode(table: self, index: $0.node) }
  }

  package var root: PseudoNode { PseudoNode(table: self, index: 0) }

  /// Returns the pseudo directory with this `PseudoNode.handleID`.
  package func node(fileid: UInt64) -> PseudoNode? {
    let signed = Int(truncatingIfNeeded: fileid)
    let index = signed < 0 ? signed : pseudo.index(ofFileid: fileid)
    return index.map { PseudoNode(table: self, index: $0) }
  }

  /// Returns the pseudo directory that a directory of an export is. A name cannot tell, because a
  /// file system may ignore case, normalize names or have short ones.
  package func node(at directory: FileStatus, in export: Export) -> PseudoNode? {
    places[export.id]?[Place(directory)].map { PseudoNode(table: self, index: $0) }
  }

  /// Returns the pseudo directory of an export; nil if it is no longer served.
  package func node(of export: Export) -> PseudoNode? {
    guard let found = byID[export.id], entries[found.export].export === export else { return nil }
    return PseudoNode(table: self, index: found.node)
  }
}

/// A directory of the pseudo file system of one table.
package struct PseudoNode: Sendable {
  package let table: ExportTable
  /// The index in `PseudoFileSystem.directories`. The empty directory that replaces an unexported
  /// mount is not stored, and has the complement of its fileid here, which is negative.
  package let index: Int

  package var directory: PseudoDirectory {
    index < 0 ? table.pseudo.empty(fileid: UInt64(~index)) : table.pseudo.directories[index]
  }
  /// The number in its filehandle.
  var handleID: UInt64 { index < 0 ? UInt64(truncatingIfNeeded: index) : directory.fileid }
  package var isRoot: Bool { index == 0 }
  /// The export that is mounted here.
  package var entry: ExportTable.Entry? { directory.export.map { table.entries[$0] } }
  package var export: Export? { entry?.export }
  package var definition: ExportDefinition? { directory.export.map { table.definitions[$0] } }
  package var parent: PseudoNode? { directory.parent.map { PseudoNode(table: table, index: $0) } }
  /// The subdirectories, sorted by name.
  package var children: [PseudoNode] {
    directory.children.map { PseudoNode(table: table, index: $0) }
  }

  package func child(_ name: [UInt8]) -> PseudoNode? {
    guard index >= 0 else { return nil }
    return table.pseudo.child(name, of: index).map { PseudoNode(table: table, index: $0) }
  }

  /// The exports above this directory, from the nearest one on.
  package var enclosingExports: [ExportDefinition] {
    sequence(first: self, next: \.parent).dropFirst().compactMap(\.definition)
  }

  /// Whether the caller gets the directory that an enclosing export has here, if there is one.
  /// - Parameter caller: nil for the server itself.
  package func yields(to outer: Export, for caller: Caller?) -> Bool {
    guard !directory.isDirect else { return false }
    if let caller, !outer.admits(caller), !outer.definition.hasLookup(.pending, for: caller) {
      return false
    }
    let isMountPoint = entry?.isForeign == true || export?.isMountPoint == true
    guard let definition, definition.nesting != .outerFirst || isMountPoint else { return true }
    return caller.map(definition.claims) == false
  }

  /// The exports at and below this directory, except those whose directories are missing.
  package var exports: some Sequence<ExportDefinition> {
    directory.exportsBelow.lazy.filter { !table.entries[$0].isMissing }
      .map { table.definitions[$0] }
  }

  /// Whether the caller may use any export here or below, with a suitable flavor.
  package func isVisible(to caller: Caller) -> Bool {
    exports.contains { $0.admits(caller.withAnyFlavor) }
  }

  /// - Throws: `status` if the caller's entry is `pending` or has `failed` in the export here, or
  ///   in one below on which it depends whether the caller sees this directory.
  package func checkLookups(
    _ state: Resolution<[ClientOptions]>, for caller: Caller, else status: Nfsstat4 = .NFS4ERR_DELAY
  ) throws(Nfsstat4) {
    if definition?.hasLookup(state, for: caller) == true { throw status }
    if exports.contains(where: { $0.hasLookup(state, for: caller) }), !isVisible(to: caller) {
      throw status
    }
  }

  /// Returns the flavors for this directory, best first.
  ///
  /// Linux takes the first flavor of the root that works, and keeps it until an export refuses it.
  /// So `sys` comes first, which lets users without a ticket reach the exports that need none,
  /// unless an export that accepts `sys` prefers something else.
  package func flavors(for caller: Caller) -> [SecurityFlavor] {
    let admitting = exports.filter { $0.admits(caller.withAnyFlavor) }
    let own = admitting.first { $0.pseudo == definition?.pseudo }?.flavors(for: caller)
    if let own, !isRoot { return own }
    let below = admitting.map { $0.flavors(for: caller) }
    let preferred = below.filter { $0.contains(.sys) }.flatMap { $0.prefix { $0 != .sys } }
    var seen = Set<SecurityFlavor>()
    return ((own ?? preferred + [.sys]) + below.joined()).filter { seen.insert($0).inserted }
  }
}
