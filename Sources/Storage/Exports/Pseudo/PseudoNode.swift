import NFSv4
import Support
import VFS

/// A directory of the pseudo file system of one table.
package struct PseudoNode: Sendable {
  let table: ExportTable
  /// The index in `PseudoFileSystem.directories`. The empty directory that replaces an unexported
  /// mount is not stored, and has the complement of its fileid here, which is negative.
  let index: Int

  package var directory: PseudoDirectory {
    index < 0 ? table.pseudo.empty(fileid: UInt64(~index)) : table.pseudo.directories[index]
  }
  /// The number in its filehandle.
  var handleID: UInt64 { index < 0 ? UInt64(truncatingIfNeeded: index) : directory.fileid }
  package var isRoot: Bool { index == 0 }
  /// The export that is mounted here.
  package var entry: ExportTable.Entry? { directory.export.map { table.entries[$0] } }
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

  /// Returns where a name or ".." leads, or this directory for nil.
  package func following(_ entry: [UInt8]?) -> PseudoNode? {
    guard let entry else { return self }
    return entry.elementsEqual("..".utf8) ? parent : child(entry)
  }

  /// The exports above this directory, from the nearest one on.
  package var enclosingExports: [ExportDefinition] {
    sequence(first: self, next: \.parent).dropFirst().compactMap(\.definition)
  }

  /// Whether the caller gets the directory that an enclosing export has here, if there is one.
  /// - Parameter caller: nil for the server itself.
  package func yields(to outer: some BackendExport, for caller: Caller?) -> Bool {
    guard !directory.isDirect else { return false }
    if let caller, case let rules = outer.definition, !rules.admits(caller),
      !rules.hasLookup(.pending, for: caller)
    {
      return false
    }
    let isMountPoint = entry?.isMountPoint == true
    guard let definition, definition.nesting != .outerFirst || isMountPoint else { return true }
    return caller.map(definition.claims) == false
  }

  /// The exports at and below this directory, except those whose directories are missing.
  package var exports: some Sequence<ExportDefinition> {
    directory.exportsBelow.lazy.filter { !table.entries[$0].isHidden }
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
