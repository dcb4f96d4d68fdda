import Exports
import Glibc
import Linux
import Logging

/// Ensures that all servers of a failover cluster export the same directories.
///
/// The leader publishes a `PortableRoot` for each export, and every other MDS compares its own
/// mounts with those before it serves. Only a reload at the leader can change an export's path.
/// Nothing is checked unless the store is shared.
package struct ExportPortability: Sendable {
  private static let document = "export-roots.json"

  package let store: any StateStore
  package let options: DiskOptions

  package init(store: any StateStore, options: DiskOptions) {
    self.store = store
    self.options = options
  }

  /// Returns the roots that the current or last leader published, by pseudo path.
  package func published() throws(StorageError) -> [String: PortableRoot] {
    guard store.isShared else { return [:] }
    return try store.readJSON([String: PortableRoot].self, from: Self.document) ?? [:]
  }

  /// Checks that this machine can serve the exports under the filehandles that clients hold. It
  /// skips those that the leader has left out, and those whose directory has been removed or
  /// replaced in the leader's own file system, so that they keep no server from leading.
  /// - Returns: the file system generations inherited from a leader on another host, by export ID.
  @discardableResult
  package func verify(
    _ definitions: [ExportDefinition], against published: [String: PortableRoot]
  ) throws(StorageError) -> [UInt32: UInt64] {
    guard store.isShared else { return [:] }
    var inherited: [UInt32: UInt64] = [:]
    for export in definitions where published.isEmpty || published[export.pseudo] != nil {
      // All servers of a cluster reach a filer alike.
      guard export.filer == nil else { continue }
      let served = published[export.pseudo]
      let root: Descriptor
      do throws(Errno) {
        root = try Linux.open(path: export.path, flags: Linux.pathFlag | O_DIRECTORY | O_CLOEXEC)
      } catch {
        let isMissing = error.code == ENOENT || error.code == ENOTDIR
        if isMissing, served?.hasSameWay(to: export, options: options) == true { continue }
        throw PortableRoot.refusal(export, "it cannot be opened: \(error.text)")
      }
      // An export of an NFS mount is refused by itself.
      if served == nil, let magic = try? Linux.fileSystemStatus(of: root).type,
        FileSystemTraits(magic: magic, mount: nil).isFiler
      {
        continue
      }
      let local = try PortableRoot(root, of: export, options: options)
      guard let served else { continue }
      if let difference = local.difference(from: served) {
        if served.hasSameWay(to: export, options: options) { continue }
        throw PortableRoot.refusal(
          export, difference + "; mount the same shared directory on every MDS")
      }
      // On the same machine, `MountEvidence` decides, so that a remount starts a new generation.
      if local.isShared, local.bootID != served.bootID || local.hostName != served.hostName {
        inherited[export.exportID] = served.generation
      }
    }
    return inherited
  }

  /// Like `verify`, for a new leader. It logs the published exports that this one lacks.
  /// - Throws: an error that names the export, the reason and the remedy.
  @discardableResult
  package func takeOver(
    _ published: [String: PortableRoot], with definitions: [ExportDefinition], logger: Logger
  ) throws(StorageError) -> [UInt32: UInt64] {
    let inherited: [UInt32: UInt64] = try verify(definitions, against: published)
    for pseudo in Set(published.keys).subtracting(definitions.map(\.pseudo)) {
      logger.warning(
        "an export of the previous leader is not configured here, so its filehandles are stale",
        metadata: ["export": "\(pseudo)"])
    }
    return inherited
  }

  /// Replaces the published roots with those of the exports that are about to be served.
  /// - Parameter unchanged: those that this process has published before.
  package func publish(_ exports: [Export], unchanged: [Export] = []) throws(StorageError) {
    guard store.isShared else { return }
    let previous = unchanged.isEmpty ? [:] : try published()
    var roots: [String: PortableRoot] = [:]
    for export in exports {
      var root: PortableRoot
      if unchanged.contains(where: { $0 === export }),
        let known = previous[export.definition.pseudo]
      {
        root = known
      } else {
        root = try PortableRoot(export.root, of: export.definition, options: options)
        root.findAncestors(of: export.root, at: export.definition.path)
      }
      root.generation = export.rootMount.generation.number
      roots[export.definition.pseudo] = root
    }
    do {
      try store.writeJSON(roots, to: Self.document)
    } catch {
      throw StorageError("\(error)")
    }
  }
}
