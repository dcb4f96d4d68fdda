import AdminServer
import ClusterWire
import NFSServer
import NFSState
import NFSv4
import PosixVFS

/// Carries out `p2pnfs refresh`. See `ClusterSource.refresh`.
struct Refresh {
  let service: any ServerParts
  let threads: AdminThreads

  func run(_ path: String) async throws(AdminRefusal) {
    guard path.hasPrefix("/") else { throw .invalid("\(path): not an absolute path") }
    let operations = service.operations
    // Wait until the kernel's cached attributes are newer than this request.
    try? await Task.sleep(for: REVALIDATE1args.cacheTime)
    let real = try await threads.run(for: [path]) { () throws(AdminRefusal) in
      do throws(Nfsstat4) {
        let (object, real) = try operations.fileSystem.paths.follow(path)
        if object.type == .NF4REG {
          try operations.fileSystem.silentChanges.endVersion(of: object)
          operations.serverState.observe(.max, of: object.handle)
          service.blocks.directories?.suspect(file: object.handle)
        }
        return real
      } catch {
        // The filer may hide the path from this server.
        let names = path.split(separator: "/")
        let exports = operations.fileSystem.registry.exports.map(\.definition.pseudo)
        guard exports.contains(where: { names.starts(with: $0.split(separator: "/")) }) else {
          throw .absent("\(path) is in none of the exports: \(exports.joined(separator: ", "))")
        }
        guard error != .NFS4ERR_NOENT else {
          throw .absent("\(path): no such file; if it was removed, refresh its directory")
        }
        return path
      }
    }.get()
    let entries = Set([path, real]).flatMap { service.blocks.directories?.refresh($0) ?? [] }
    // This outlasts a short lease, and ends before the command gives up.
    for _ in 0..<70 {
      let now = operations.currentTime
      if operations.directories.withLog({ log in
        entries.allSatisfy { log.isAcknowledged($0, now: now) }
      }) {
        return
      }
      try? await Task.sleep(for: .milliseconds(100))
    }
    throw .conflict(
      "a peer does not respond, and may serve old data until its lease ends; see 'p2pnfs peers'"
    )
  }
}
