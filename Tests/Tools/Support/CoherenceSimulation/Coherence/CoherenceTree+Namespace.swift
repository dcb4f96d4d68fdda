import ClusterWire
import NFSv4
import TestMemoryTree

/// The directories of a `DirectoryHistory`. The root lists a few directories, and those list files
/// and symbolic links. A removed file keeps its filehandle.
extension CoherenceTree {
  /// The file IDs of the root's subdirectories, which follow those of three files.
  static let subdirectories: Range<UInt64> = 5..<8
  static let directories = [MemoryTree.rootID] + subdirectories
  /// The names in a subdirectory. There are few, so that changes collide.
  static let entryNames: [[UInt8]] = ["a", "b", "c"].map { Array($0.utf8) }

  /// Creates the directories, and links each file into two of them.
  func makeDirectories() {
    change(MemoryTree.rootID) { $0.entries = [] }
    for file in files { change(file.id) { $0.linkCount = 2 } }
    for (index, id) in Self.subdirectories.enumerated() {
      let directory = memory.add("\(id)", .NF4DIR, mode: 0o755, uid: Self.owner)
      precondition(directory.id == id)
      let entries = zip(Self.entryNames.prefix(2), (files + files)[index...]).enumerated()
        .map { MemoryTree.Node.Entry(name: $1.0, id: $1.1.id, cookie: UInt64($0 + 3)) }
      change(id) { $0.entries = entries }
    }
  }

  /// Returns the current object of a directory.
  /// - Parameter isStable: whether peers may rely on an entry's attributes.
  func scan(_ directory: UInt64, isStable: (Object) -> Bool) -> DirectoryObject {
    func described(_ id: UInt64) -> Fattr4 {
      var attributes = FileAttributes()
      attributes.fileid = id
      attributes.type = try? memory.object(id).type
      attributes.change = changeAttribute(of: id)
      return Fattr4(attributes)
    }
    let entries = listing(of: directory).sorted { $0.key.lexicographicallyPrecedes($1.key) }
      .map { name, id in
        let object = (try? memory.object(id)) ?? Object(id: id)
        var entry = DirectoryObject.Entry(
          name: name, cookie: 0, handle: object.handle, attributes: described(id))
        if isStable(object) { entry.flags = .stable }
        return entry
      }
    var own = DirectoryObject.Entry(
      name: [], cookie: 0, handle: Object(id: directory).handle, attributes: described(directory))
    own.flags = .stable
    var object = DirectoryObject(directory: own, class: DirectoryObject.Class(id: 1))
    object.entries = entries
    return object
  }

  func listing(of directory: UInt64) -> [[UInt8]: UInt64] {
    guard let node = memory[Object(id: directory)] else { return [:] }
    return Dictionary(uniqueKeysWithValues: node.entries.map { ($0.name, $0.id) })
  }
}
