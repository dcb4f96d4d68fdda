import Glibc
import NFSv4

/// Finds the routes by which clients can reach the same file: nested exports, a directory that is
/// mounted twice, and exports of one file system, between which hard links may exist.
///
/// A file has a different filehandle on each route, and state is kept by filehandle. A change
/// through one must therefore also recall the state held through the others.
package struct ExportAliases: Sendable {
  /// One mount of one export. Mount 0 is the export's root.
  package struct MountKey: Hashable, Sendable {
    package var exportID: UInt32
    package var mountID: UInt32

    package init(exportID: UInt32, mountID: UInt32) {
      self.exportID = exportID
      self.mountID = mountID
    }
  }

  /// The file system directory that a route leads to.
  package struct Subtree: Sendable {
    package var mount: MountKey
    package var device: [UInt8]
    /// The path within the file system, without a trailing slash.
    package var path: [UInt8]

    package init(mount: MountKey, device: [UInt8], path: [UInt8]) {
      self.mount = mount
      self.device = device
      self.path = path
    }

    /// Whether the directories are the same or one contains the other.
    package func overlaps(_ other: Subtree) -> Bool {
      guard device == other.device else { return false }
      let (short, long) = path.count < other.path.count ? (path, other.path) : (other.path, path)
      return long.starts(with: short)
        && (long.count == short.count || long[short.count] == UInt8(ascii: "/"))
    }
  }

  /// For each route, the other routes to an overlapping directory.
  package private(set) var others: [MountKey: [MountKey]] = [:]
  /// For each route, the routes to unrelated directories of the same file system.
  package private(set) var siblings: [MountKey: [MountKey]] = [:]

  package init(_ subtrees: [Subtree] = []) {
    for subtree in subtrees {
      for other in subtrees where other.mount != subtree.mount && other.device == subtree.device {
        if other.overlaps(subtree) {
          others[subtree.mount, default: []].append(other.mount)
        } else {
          siblings[subtree.mount, default: []].append(other.mount)
        }
      }
    }
  }

  package var isEmpty: Bool { others.isEmpty && siblings.isEmpty }
}
