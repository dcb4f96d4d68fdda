import AdminServer
import ClusterWire
import Exports
import NFSServer
import NFSState
import NFSv4
import Support

/// Carries out `p2pnfs refresh`. See `ClusterSource.refresh`.
struct Refresh {
  let service: any ServerParts
  let threads: AdminThreads

  func run(_ path: String) async throws(AdminRefusal) {
    guard path.hasPrefix("/") else { throw .invalid("\(path): not an absolute path") }
    let operations = service.operations
    let arrival = MonotonicClock.now()
    // Wait until the kernel's cached attributes are newer than this request.
    try? await Task.sleep(for: REVALIDATE1args.cacheTime)
    let (real, file) = try await threads.run(for: [path]) {
      () throws(AdminRefusal) -> (String, EndedFile?) in
      let found: (object: ExportedObject, path: String)
      do throws(Nfsstat4) {
        found = try operations.fileSystem.paths.follow(path)
      } catch {
        // The filer may hide the path from this server.
        let names = path.split(separator: "/")
        let exports = operations.fileSystem.exports.map(\.definition.pseudo)
        guard exports.contains(where: { names.starts(with: $0.split(separator: "/")) }) else {
          throw .absent("\(path) is in none of the exports: \(exports.joined(separator: ", "))")
        }
        guard error != .NFS4ERR_NOENT else {
          throw .absent("\(path): no such file; if it was removed, refresh its directory")
        }
        return (path, nil)
      }
      guard found.object.type == .NF4REG else { return (found.path, nil) }
      return (found.path, try Self.endVersion(of: found.object, in: operations))
    }.get()
    let paths = Set([path, real])
    try await threads.run { () throws(AdminRefusal) in
      for path in paths { operations.fileSystem.shared.invalidate(path, seenBefore: arrival) }
    }.get()
    let entries = paths.flatMap { service.blocks.directories?.remoteChecks.refresh($0) ?? [] }
    // This outlasts a short lease, and ends before the command gives up.
    for _ in 0..<70 {
      let now = operations.currentTime
      let isAcknowledged = operations.directories.withLog { log in
        entries.allSatisfy { log.isAcknowledged($0, now: now) }
      }
      let isRevoked = operations.withState { state in
        file.map { !state.index.files.hasGrants($0.handle, otherThan: $0.change) } ?? true
      }
      if isAcknowledged, isRevoked { return }
      try? await Task.sleep(for: .milliseconds(100))
    }
    throw .conflict(
      "a peer does not respond, and may serve old data until its lease ends; see 'p2pnfs peers'"
    )
  }

  /// A file and its new change attribute.
  private typealias EndedFile = (handle: NfsFh4, change: Changeid4)

  /// Gives a file a new version, and starts to end the peers' rights to the old one.
  private static func endVersion(
    of file: ExportedObject, in operations: MetadataOperations<ExportTree>
  ) throws(AdminRefusal) -> EndedFile {
    let tree = operations.fileSystem
    let mask = Bitmap4(attributes: [FATTR4.CHANGE, FATTR4.FILEID])
    guard (try? tree.shared.endVersion(of: file)) == true,
      let attributes = try? tree.attributes(of: file, mask: mask),
      let change = attributes.change, let fileid = attributes.fileid
    else { throw .conflict("the MDS cannot record a new version of the file; see 'p2pnfs status'") }
    operations.serverState.observe(change, of: file.handle)
    let now = operations.currentTime
    operations.directories.logging { $0.log(describing: [fileid], now: now) }
    return (file.handle, change)
  }
}
