import ClusterWire
import NFSv4
import VFS

/// The directories of a `DirectoryHistory`. The root lists a few directories, and those list files
/// and symbolic links. A removed file keeps its filehandle.
extension CoherenceTree: NamespaceMutation {
  /// The file IDs of the root's subdirectories.
  static let subdirectories: Range<UInt64> = 100..<103
  /// The first file ID for symbolic links. The IDs of created files start at `firstCreatedID`.
  static let firstLinkID: UInt64 = 1 << 32
  private static let firstCreatedID: UInt64 = 1000
  static let directories = [rootID] + subdirectories
  /// The names in a subdirectory. There are few, so that changes collide.
  static let entryNames: [[UInt8]] = ["a", "b", "c"].map { Array($0.utf8) }

  /// Creates the directories, and links each file into two of them.
  func makeDirectories() {
    let files = files
    touch(Self.rootID)
    for (index, directory) in Self.subdirectories.enumerated() {
      touch(directory)
      bind(Array("\(directory)".utf8), in: Self.rootID, to: directory)
      for (name, file) in zip(Self.entryNames, (files + files)[index...].prefix(2)) {
        bind(name, in: directory, to: file.id)
      }
    }
  }

  /// Returns the current object of a directory.
  /// - Parameter isStable: whether peers may rely on an entry's attributes.
  func scan(_ directory: UInt64, isStable: (Object) -> Bool) -> DirectoryObject {
    func described(_ id: UInt64) -> Fattr4 {
      var attributes = FileAttributes()
      attributes.fileid = id
      attributes.change = changeAttribute(of: id)
      return Fattr4(attributes)
    }
    let entries = listing(of: directory).sorted { $0.key.lexicographicallyPrecedes($1.key) }
      .map { name, id in
        let object = Object(id: id)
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
    listings.withLock { $0[directory] ?? [:] }
  }

  /// Sets or removes a directory entry, and updates the change attributes that this affects.
  private func bind(_ name: [UInt8], in directory: UInt64, to id: UInt64?) {
    let previous = listing(of: directory)[name]
    listings.withLock { $0[directory, default: [:]][name] = id }
    for case let changed? in [directory, previous, id] { touch(changed) }
  }

  /// Makes an atomic change, before and after which other threads may run.
  private func mutate(_ body: () throws(Nfsstat4) -> Void) throws(Nfsstat4) -> ChangeInfo4 {
    world.interleave()
    try body()
    world.interleave()
    return ChangeInfo4(atomic: false, before: 0, after: 0)
  }

  private func check(
    _ name: [UInt8], in directory: Object, is expected: ExpectedEntry
  ) throws(Nfsstat4) {
    let found = listing(of: directory.id)[name].map { ExpectedEntry.object(Object(id: $0).handle) }
    guard expected == .anything || expected == found ?? .nothing else { throw .NFS4ERR_DELAY }
  }

  func lookup(_ name: [UInt8], in directory: Object, for caller: Caller) throws(Nfsstat4) -> Object
  {
    guard let id = listing(of: directory.id)[name] else { throw .NFS4ERR_NOENT }
    return Object(id: id)
  }

  func create(
    _ name: [UInt8], in directory: Object, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<Object, OpenFile> {
    let fresh = Self.firstCreatedID + world.tick()
    var id = fresh
    let change = try mutate { () throws(Nfsstat4) in
      id = listing(of: directory.id)[name] ?? fresh
      if id == fresh { bind(name, in: directory.id, to: id) }
    }
    return CreateResult(
      object: Object(id: id), file: id == fresh ? OpenFile(id: id, access: access) : nil,
      attributesSet: Bitmap4(attributes: []), directoryChange: change)
  }

  func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: Object, attributes: FileAttributes,
    for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<Object, OpenFile> {
    let object = Object(id: Self.firstLinkID + world.tick())
    return CreateResult(
      object: object, file: nil, attributesSet: Bitmap4(attributes: []),
      directoryChange: try link(object, as: name, in: directory, for: caller))
  }

  func link(
    _ object: Object, as name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try mutate { () throws(Nfsstat4) in
      guard listing(of: directory.id)[name] == nil else { throw .NFS4ERR_EXIST }
      bind(name, in: directory.id, to: object.id)
    }
  }

  func remove(
    _ name: [UInt8], in directory: Object, expecting expected: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try mutate { () throws(Nfsstat4) in
      try check(name, in: directory, is: expected)
      bind(name, in: directory.id, to: nil)
    }
  }

  func rename(
    _ name: [UInt8], in directory: Object, to newName: [UInt8], in newDirectory: Object,
    expecting expectedSource: ExpectedEntry, replacing expectedTarget: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    let change = try mutate { () throws(Nfsstat4) in
      try check(name, in: directory, is: expectedSource)
      try check(newName, in: newDirectory, is: expectedTarget)
      let moved = listing(of: directory.id)[name]
      bind(name, in: directory.id, to: nil)
      bind(newName, in: newDirectory.id, to: moved)
    }
    return RenameResult(source: change, target: change)
  }
}
