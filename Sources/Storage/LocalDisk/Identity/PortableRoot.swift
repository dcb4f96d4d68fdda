import Exports
import Glibc
import Linux

/// The identity of an export's root directory. Servers whose roots match issue the same
/// filehandles for the same files.
package struct PortableRoot: Codable, Hashable, Sendable {
  /// The type, and the ID of a shared file system. Handles alone do not identify a file system,
  /// because a replica has the same ones.
  var fileSystem: String
  var handleType: Int32
  package var handle: [UInt8]
  /// Whether other machines can mount the file system at the same time.
  package var isShared: Bool
  var hostName: String
  package var bootID: String?
  /// The device number, which is meaningful only within one boot of one machine.
  package var device: UInt64
  /// The number of the `FileSystemGeneration` under which the leader serves the export.
  package var generation: UInt64?
  /// The handles of the directories above it on its mount, by the path from each of them to it.
  var ancestors: [String: [UInt8]]?

  /// Examines an exported directory without changing it. Blocks on the file system.
  /// - Throws: if no other MDS could resolve the export's filehandles.
  init(
    _ root: Descriptor, of export: ExportDefinition, options: DiskOptions
  ) throws(StorageError) {
    let status: FileStatus
    do throws(Errno) {
      status = try Linux.status(of: root)
    } catch {
      throw Self.refusal(export, "it cannot be read: \(error.text)")
    }
    let probe = MountProbe(root: root, status: status)
    let name = probe.info?.type ?? probe.traits.name
    let isShared = probe.traits.isSharedBetweenHosts
    guard isShared || probe.traits.hasPortableHandles else {
      throw Self.refusal(
        export, "filehandles on \(name) are valid for one mount only; export a filer instead")
    }
    guard !options.forcesIndex, let directory = FileSystemMount.probeHandles(root),
      let local = try? Linux.handle(of: root, limitBytes: Filehandle.kernelLimitBytes),
      Self.entryHandlesFit(in: directory)
    else {
      throw Self.refusal(
        export,
        "its filehandles need the index in this machine's state_dir; the MDS must have "
          + "CAP_DAC_READ_SEARCH and read access to the directory, and the kernel's handles must "
          + "fit in \(Filehandle.kernelLimitBytes) bytes")
    }
    fileSystem = isShared ? "\(name) with ID \(Linux.fileSystemID(of: root))" : name
    self.isShared = isShared
    handleType = local.type
    handle = local.bytes
    hostName = options.hostName
    bootID = options.bootID
    device = status.device
  }

  /// Samples a directory's entries, because the root can have a shorter handle than they do.
  private static func entryHandlesFit(in directory: Descriptor) -> Bool {
    var buffer = DirectoryBuffer()
    _ = try? buffer.refill(directory)
    for _ in 0..<8 {
      guard let name = buffer.next({ (isConsumed: true, result: $0.nameBytes) }) else { break }
      do throws(Errno) {
        let entry = try Linux.open(name, in: directory, flags: Linux.pathFlags)
        _ = try Linux.handle(of: entry, limitBytes: Filehandle.kernelLimitBytes)
      } catch {
        if error.code == EOVERFLOW { return false }
      }
    }
    return true
  }

  /// Records the directories through which `path` leads to `root`.
  mutating func findAncestors(of root: Descriptor, at path: String) {
    guard let mount = try? Linux.status(of: root).mnt_id else { return }
    ancestors = Self.directories(above: path).compactMapValues { directory in
      guard (try? Linux.status(of: directory).mnt_id) == mount else { return nil }
      return try? Linux.handle(of: directory, limitBytes: Filehandle.kernelLimitBytes).bytes
    }
  }

  /// Whether this machine follows the export's path from a directory in which the leader did. If
  /// they do not arrive at the same one, it has been removed or replaced for every server.
  func hasSameWay(to export: ExportDefinition, options: DiskOptions) -> Bool {
    let above = Self.directories(above: export.path)
    let own = try? Linux.open(path: export.path, flags: Linux.pathFlag | O_CLOEXEC)
    guard let last = own ?? above.min(by: { $0.key.count < $1.key.count })?.value,
      let mount = try? Linux.status(of: last).mnt_id
    else { return false }
    return above.contains { rest, directory in
      // Another mount on the way would be this machine's own.
      guard let known = ancestors?[rest], (try? Linux.status(of: directory).mnt_id) == mount,
        let local = try? PortableRoot(directory, of: export, options: options)
      else { return false }
      return local.fileSystemDifference(from: self) == nil && local.handle == known
    }
  }

  /// Opens those that exist, and returns them by the rest of the path.
  private static func directories(above path: String) -> [String: Descriptor] {
    let names = path.split(separator: "/")
    var found: [String: Descriptor] = [:]
    for depth in names.indices {
      found[names[depth...].joined(separator: "/")] = try? Linux.open(
        path: "/" + names[..<depth].joined(separator: "/"),
        flags: Linux.pathFlag | O_DIRECTORY | O_CLOEXEC)
    }
    return found
  }

  /// Describes how this export root differs from the one that the leader served; nil if they match.
  func difference(from served: PortableRoot) -> String? {
    if let difference = fileSystemDifference(from: served) { return difference }
    guard handleType == served.handleType, handle == served.handle else {
      return "it is not the directory that the leader on \(served.hostName) served, and a copy has "
        + "other filehandles"
    }
    return nil
  }

  private func fileSystemDifference(from served: PortableRoot) -> String? {
    let leader = "the leader on \(served.hostName)"
    guard fileSystem == served.fileSystem else {
      return "its file system is \(fileSystem), but \(leader) served \(served.fileSystem)"
    }
    // A block-level copy, as in a cloned virtual machine, has the same handles.
    if !isShared, bootID == served.bootID ? device != served.device : hostName != served.hostName {
      return "it is on a local file system, and \(leader) served another one"
    }
    return nil
  }

  static func refusal(_ export: ExportDefinition, _ reason: String) -> StorageError {
    StorageError(
      "export \(export.path) cannot fail over: \(reason) "
        + "(see \"Share the exported files\" in docs/deploy/failover.md)")
  }
}
