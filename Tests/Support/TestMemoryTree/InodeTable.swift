import NFSv4

/// A file, directory or other object of an ``InodeTable``.
///
/// `Details` holds what only one user of the table needs, such as its clock and its faults. Its
/// properties can be used as the inode's own.
@dynamicMemberLookup
package struct Inode<ID: BinaryInteger & Sendable, Details: Sendable>: Sendable {
  /// A name in a directory.
  package struct Entry: Sendable {
    package var name: [UInt8]
    package var id: ID
    /// Stays the same while the name exists.
    package var cookie: UInt64

    package init(name: [UInt8], id: ID, cookie: UInt64) {
      self.name = name
      self.id = id
      self.cookie = cookie
    }
  }

  package var type: NfsFtype4
  /// The bytes of a file, or the text of a symbolic link.
  package var content: [UInt8]
  package var mode: UInt32
  package var uid: UInt32
  package var gid: UInt32
  package var linkCount: UInt32 = 1
  /// The directory in which it last got a name.
  package var parent: ID = 0
  /// The names in a directory, oldest first.
  package var entries: [Entry] = []
  /// The verifier of the exclusive create that made the file.
  package var verifier: Verifier4?
  package var details: Details

  package init(
    type: NfsFtype4, content: [UInt8] = [], mode: UInt32, uid: UInt32 = 0, gid: UInt32 = 0,
    details: Details
  ) {
    self.type = type
    self.content = content
    self.mode = mode
    self.uid = uid
    self.gid = gid
    self.details = details
  }

  package subscript<Value>(dynamicMember path: WritableKeyPath<Details, Value>) -> Value {
    get { details[keyPath: path] }
    set { details[keyPath: path] = newValue }
  }

  /// Returns the object that has a name in this directory.
  package func child(_ name: [UInt8]) -> ID? { entries.first { $0.name == name }?.id }

  /// Returns the object that has a name in this directory.
  /// - Throws: NFS4ERR_NOENT if there is none.
  package func existingChild(_ name: [UInt8]) throws(Nfsstat4) -> ID {
    guard let id = child(name) else { throw .NFS4ERR_NOENT }
    return id
  }

  /// Checks that a name is free in this directory.
  /// - Throws: NFS4ERR_EXIST if it is not.
  package func requireNoChild(_ name: [UInt8]) throws(Nfsstat4) {
    guard child(name) == nil else { throw .NFS4ERR_EXIST }
  }

  /// Whether a user is the owner or root. A caller without a user ID is neither.
  package func isOwned(by user: UInt32?) -> Bool { user == 0 || user == uid }

  /// Returns the three bits of the mode that apply to a user. Root has all rights.
  package func rights(of user: UInt32?, in groups: [UInt32] = []) -> UInt32 {
    guard user != 0 else { return 7 }
    return mode >> (user == uid ? 6 : groups.contains(gid) ? 3 : 0) & 7
  }
}

/// The objects and names of a file system in memory, under ``MemoryTree`` and the scripted filers.
///
/// Its changes always succeed and leave times alone. Its users decide what to refuse, and how a
/// change shows in the attributes.
package struct InodeTable<ID: BinaryInteger & Sendable, Details: Sendable>: Sendable {
  package typealias Node = Inode<ID, Details>

  /// All objects, including those without a name that have not been discarded.
  package private(set) var all: [ID: Node]
  private var highestID: ID
  /// Cookies 1 and 2 are those of "." and "..".
  private var lastCookie: UInt64 = 2

  package init(root: Node, id: ID) {
    all = [id: root]
    all[id]?.parent = id
    highestID = id
  }

  /// An object that exists.
  package subscript(id: ID) -> Node {
    get { all[id, default: Self.missing(id)] }
    _modify { yield &all[id, default: Self.missing(id)] }
  }

  private static func missing(_ id: ID) -> Node { preconditionFailure("no inode \(id)") }

  /// Changes an object unless it has been discarded.
  package mutating func update(_ id: ID, _ body: (inout Node) -> Void) {
    if all[id] != nil { body(&self[id]) }
  }

  /// Adds an object that has no name yet.
  package mutating func allocate(_ node: Node) -> ID {
    highestID += 1
    all[highestID] = node
    return highestID
  }

  /// Forgets an object, but not its names. The next object reuses its ID if that was the highest.
  package mutating func discard(_ id: ID) {
    all[id] = nil
    highestID = all.keys.max() ?? 0
  }

  /// Adds an object with its first name.
  package mutating func insert(_ node: Node, as name: [UInt8], in directory: ID) -> ID {
    let id = allocate(node)
    enter(id, as: name, in: directory)
    return id
  }

  /// Adds a name without counting it as a link.
  package mutating func enter(_ id: ID, as name: [UInt8], in directory: ID) {
    lastCookie += 1
    let entry = Node.Entry(name: name, id: id, cookie: lastCookie)
    update(directory) { $0.entries.append(entry) }
    update(id) { $0.parent = directory }
  }

  /// Removes a name without counting it as a link, and returns its object.
  @discardableResult
  package mutating func withdraw(_ name: [UInt8], from directory: ID) -> ID? {
    let index = all[directory]?.entries.firstIndex { $0.name == name }
    return index.map { self[directory].entries.remove(at: $0).id }
  }

  /// Gives an object another name.
  package mutating func link(_ id: ID, as name: [UInt8], in directory: ID) {
    update(id) { $0.linkCount += 1 }
    enter(id, as: name, in: directory)
  }

  /// Removes a name and returns its object, which stays in the table.
  @discardableResult
  package mutating func unlink(_ name: [UInt8], in directory: ID) -> ID? {
    guard let id = withdraw(name, from: directory) else { return nil }
    update(id) { $0.linkCount -= 1 }
    return id
  }

  /// Moves an object to a name that is free, or to its own.
  package mutating func move(
    _ id: ID, named name: [UInt8], in directory: ID, to newName: [UInt8], in newDirectory: ID
  ) {
    withdraw(name, from: directory)
    enter(id, as: newName, in: newDirectory)
  }
}
