import NFSv4
import Support
import VFS

/// Joins the back ends at the directories of the pseudo file system. A lookup crosses into an
/// export as the kernel's crosses a mount point.
struct Namespace: Sendable {
  /// The first READDIR cookie of the pseudo directories and exports in a directory. They are listed
  /// first, with cookies above the range of the kernel's offsets.
  private static let pseudoCookies: UInt64 = 1 << 63 + 0x1000

  let backends: BackendTable

  func object(_ found: LookupResult) throws(Nfsstat4) -> ExportedObject {
    switch found {
    case .object(let object): return object
    case .root(let export):
      guard let backend = backends[export.storage] else { throw .NFS4ERR_DELAY }
      return try backend.root(of: export)
    case .waiting(let export): throw export.isMissing ? .NFS4ERR_NOENT : .NFS4ERR_DELAY
    }
  }

  /// - Parameter caller: nil for the server itself.
  func object(at node: PseudoNode, for caller: Caller?) throws(Nfsstat4) -> ExportedObject {
    try object(backends.pseudo.occupant(of: node, for: caller))
  }

  /// - Parameter caller: nil skips the export's access check.
  func resolve(_ handle: NfsFh4, for caller: Caller?) throws(Nfsstat4) -> ExportedObject {
    guard let entry = backends.catalog.table.entry(claimedBy: handle) else {
      return try backends.pseudo.resolve(handle, for: caller)
    }
    guard let backend = backends[entry.storage] else { throw .NFS4ERR_DELAY }
    return try backend.resolve(handle, in: entry, for: caller)
  }

  func lookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  {
    try object(backends.backend(of: directory).find(name, in: directory, for: caller))
  }

  func node(of object: ExportedObject) -> PseudoNode? {
    backends.backend(of: object).node(of: object)
  }

  func parent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4) -> ExportedObject {
    if !directory.base.isExportRoot, let backend = backends.storage(of: directory) {
      return try backend.findParent(of: directory, for: caller)
    }
    guard let node = node(of: directory) else { throw .NFS4ERR_STALE }
    guard let above = node.parent else { throw .NFS4ERR_NOENT }
    return try walk(to: above, for: caller)
  }

  /// Returns what the caller finds at a pseudo path, which may be in an enclosing export.
  private func walk(to node: PseudoNode, for caller: Caller) throws(Nfsstat4) -> ExportedObject {
    let isEnclosed: Bool = node.definition?.nesting != .exclusive && !node.enclosingExports.isEmpty
    let above: ExportedObject? = try (isEnclosed ? node.parent : nil).map {
      parent throws(Nfsstat4) in
      try walk(to: parent, for: caller)
    }
    guard node.entry?.storage.isExternal == true,
      node.isRoot || node.definition?.admits(caller) == true
    else {
      guard let above else { return try object(at: node, for: caller) }
      return try lookup(node.directory.name, in: above, for: caller)
    }
    // No lookup in an export of external storage would lead back to the exports below it. The
    // caller must still be able to search the directory above, whether or not that export waits.
    if let above {
      _ = try backends.backend(of: above).find(node.directory.name, in: above, for: caller)
    }
    return ExportedObject(backends.pseudo.object(at: node))
  }

  func readDirectory(
    _ directory: ExportedObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    var cookie = cookie
    let nodes = backends.backend(of: directory).nodes(in: directory, for: caller)
    if let nodes, cookie == 0 || cookie >= Self.pseudoCookies {
      guard try list(nodes, after: cookie, mask: mask, for: caller, body) else { return false }
      cookie = 0
    }
    guard let backend = backends.storage(of: directory) else { return true }
    return try backend.readEntries(
      of: directory, except: nodes?.map(\.directory.name) ?? [], after: cookie, mask: mask,
      for: caller, body)
  }

  /// Lists the pseudo directories and exports in a directory.
  private func list(
    _ children: [PseudoNode], after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    var first = 0
    if cookie != 0 {
      guard let last = Int(exactly: cookie - Self.pseudoCookies), last < children.count else {
        throw .NFS4ERR_BAD_COOKIE
      }
      first = last + 1
    }
    for (position, child) in children.enumerated().dropFirst(first) {
      try child.checkLookups(.pending, for: caller)
      guard child.isVisible(to: caller), child.entry?.isListed != false || !child.children.isEmpty,
        let attributes = listedAttributes(of: child, mask: mask, for: caller)
      else { continue }
      let entry = DirectoryEntry(
        name: child.directory.name, cookie: Self.pseudoCookies + UInt64(position),
        attributes: attributes)
      if !body(entry) { return false }
    }
    return true
  }

  /// Returns nil if external storage lacks the export's directory.
  private func listedAttributes(of node: PseudoNode, mask: Bitmap4, for caller: Caller)
    -> FileAttributes?
  {
    let isExternal = node.entry?.storage.isExternal == true
    if isExternal, node.definition?.admits(caller) == false {
      return backends.pseudo.attributes(of: backends.pseudo.object(at: node), mask: mask)
    }
    do throws(Nfsstat4) {
      let found = try object(at: node, for: caller)
      // Storage that is down must not keep clients from the other exports.
      return try backends.backend(of: found).lastKnownAttributes(of: found, mask: mask)
    } catch {
      return isExternal && error == .NFS4ERR_NOENT ? nil : .refused(error)
    }
  }

  func referralPaths(
    of object: ExportedObject, foundIn directory: ExportedObject, for caller: Caller
  ) -> ReferralPaths? {
    // A client that mounts its peer could not enter a nested export that needs Kerberos.
    func isReferred(_ node: PseudoNode) -> Bool {
      guard let export = node.definition, export.isReferred, export.admits(caller) else {
        return false
      }
      return node.exports.allSatisfy { $0.admits(caller) || !$0.admits(caller.withAnyFlavor) }
    }
    guard object.base.isExportRoot, let node = self.node(of: object),
      let definition = node.definition, isReferred(node),
      !directory.storage.isExternal, let above = self.node(of: directory),
      !above.directory.isDirect,
      // A client that has stayed here for an enclosing export may have come through "/.direct".
      !sequence(first: above, next: \.parent).contains(where: isReferred)
    else { return nil }
    let path = definition.pseudo.split(separator: "/").map(String.init)
    return ReferralPaths(path: path, directPath: [PseudoFileSystem.directName] + path)
  }
}
