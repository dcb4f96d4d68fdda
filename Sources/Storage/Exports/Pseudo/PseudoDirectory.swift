import NFSv4

/// A directory of the pseudo file system that joins the exports: the root, an intermediate
/// directory, or an export's mount point.
package struct PseudoDirectory: Sendable {
  /// The directory's name; empty for the root.
  package let name: [UInt8]
  /// The absolute path, such as "/" or "/a/b".
  package let path: String
  /// A hash of the path, and therefore stable.
  package let fileid: UInt64
  /// Index of the parent; nil for the root.
  package let parent: Int?
  /// The indices of the subdirectories, sorted by name.
  package fileprivate(set) var children: [Int] = []
  /// Index of the export that is mounted here.
  package fileprivate(set) var export: Int?
  /// The indices of all exports at and below this directory.
  package fileprivate(set) var exportsBelow: [Int] = []
  /// The change attribute: a hash of the exports below. It changes with them but does not
  /// necessarily increase.
  package fileprivate(set) var change: UInt64 = 0
  /// When a reload last changed the exports below, in the format of a change attribute; 0 if none
  /// has.
  package fileprivate(set) var reloaded: Changeid4 = 0
  /// Whether this is "/.direct" or a directory below it.
  package fileprivate(set) var isDirect = false
}

/// The pseudo file system, built once from the exports' pseudo paths.
///
/// An export whose metadata peers serve appears a second time below "/.direct", where clients are
/// not referred. That directory can be looked up but is not listed.
package struct PseudoFileSystem: Sendable {
  package static let directName = ".direct"

  package private(set) var directories: [PseudoDirectory]
  private let byFileid: [UInt64: Int]
  /// The index of "/.direct"; nil if no export is below it.
  private let direct: Int?

  /// - Throws: for malformed or duplicate paths, and for hash collisions.
  package init(_ definitions: [ExportDefinition]) throws(StorageError) {
    directories = []
    var byPath: [String: Int] = [:]
    directories.append(Self.directory(name: "", path: "/", parent: nil))
    byPath["/"] = 0
    // Add the "/.direct" paths last, so that an export's first directory is at its pseudo path.
    let referred = definitions.indices.filter { definitions[$0].isReferred }
    let places = definitions.indices.map { ($0, false) } + referred.map { ($0, true) }
    for (exportIndex, isDirect) in places {
      let definition = definitions[exportIndex]
      let names = try Self.components(definition.pseudo)
      guard names.first != Self.directName else {
        throw StorageError("pseudo path \(definition.pseudo): /\(Self.directName) is reserved")
      }
      var index = 0
      var path = ""
      for name in (isDirect ? [Self.directName] : []) + names {
        path += "/" + name
        if let known = byPath[path] {
          index = known
        } else {
          directories.append(Self.directory(name: name, path: path, parent: index))
          if !isDirect || index != 0 { directories[index].children.append(directories.count - 1) }
          index = directories.count - 1
          directories[index].isDirect = isDirect
          byPath[path] = index
        }
      }
      guard directories[index].export == nil else {
        throw StorageError("pseudo path \(definition.pseudo): used by more than one export")
      }
      directories[index].export = exportIndex
      var above: Int? = index
      while let at = above, directories[at].isDirect == isDirect {
        directories[at].exportsBelow.append(exportIndex)
        above = directories[at].parent
      }
    }
    var byFileid: [UInt64: Int] = [:]
    for index in directories.indices {
      let all = directories
      directories[index].children.sort { all[$0].path < all[$1].path }
      guard byFileid.updateValue(index, forKey: directories[index].fileid) == nil else {
        throw StorageError(
          "pseudo path \(directories[index].path): fileid collision; choose another path")
      }
    }
    self.byFileid = byFileid
    direct = byPath["/" + Self.directName]
  }

  /// Derives each directory's change attribute from the exports below it.
  /// - Parameter paths: the pseudo path of each export, or "" if clients do not see it.
  package mutating func setChanges(listing paths: [String]) {
    for index in directories.indices {
      let below = directories[index].exportsBelow.map { paths[$0] }.sorted()
      directories[index].change = stableHash(below.joined(separator: "\0"))
    }
  }

  /// Carries over each directory's last reload time from the previous namespace, or sets it to
  /// `now` if the directory changed.
  package mutating func succeed(_ previous: PseudoFileSystem, at now: Changeid4) {
    let before = Dictionary(uniqueKeysWithValues: previous.directories.map { ($0.path, $0) })
    for index in directories.indices {
      let same = before[directories[index].path]
      directories[index].reloaded =
        same?.change == directories[index].change ? same?.reloaded ?? now : now
    }
  }

  package func index(ofFileid fileid: UInt64) -> Int? { byFileid[fileid] }

  /// Returns a directory without entries, which the clients of every export may see.
  package func empty(fileid: UInt64) -> PseudoDirectory {
    var empty = PseudoDirectory(name: [], path: "", fileid: fileid, parent: nil)
    empty.exportsBelow = directories[0].exportsBelow
    return empty
  }

  /// Returns the index of the child with that name.
  package func child(_ name: [UInt8], of index: Int) -> Int? {
    if index == 0, name.elementsEqual(Self.directName.utf8) { return direct }
    return directories[index].children.first { directories[$0].name == name }
  }

  private static func directory(name: String, path: String, parent: Int?) -> PseudoDirectory {
    // Use 63 bits, because some programs still treat inode numbers as signed.
    PseudoDirectory(
      name: Array(name.utf8), path: path, fileid: max(1, stableHash(path) & .max >> 1),
      parent: parent)
  }

  private static func components(_ path: String) throws(StorageError) -> [String] {
    guard path.hasPrefix("/") else {
      throw StorageError("pseudo path \(path): must be absolute")
    }
    if path == "/" { return [] }
    let components = path.dropFirst().split(separator: "/", omittingEmptySubsequences: false)
    for name in components {
      guard !name.isEmpty, name != ".", name != "..", name.utf8.count <= NFS4.nameLimitBytes,
        !name.utf8.contains(0)
      else {
        throw StorageError(
          "pseudo path \(path): components must be 1 to 255 bytes long and not '.' or '..'")
      }
    }
    return components.map(String.init)
  }
}
