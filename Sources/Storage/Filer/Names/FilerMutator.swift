import Exports
import FilerClients
import NFSv4
import ONCRPC
import Support
import Synchronization
import VFS

/// Creates, links, removes and renames entries at a filer. See `NamespaceMutation`.
package struct FilerMutator {
  package typealias Created = CreateResult<FilerObject, FilerFile>

  let export: FilerExport

  /// - Throws: the errors of `NamespaceMutation.create`.
  package func create(
    _ name: [UInt8], in directory: FilerObject, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Created {
    let user = try writer(of: directory, [name], caller)
    let new = try export.attributes.settable(attributes, type: .NF4REG, in: directory)
    let verifier: Verifier4? = if case .exclusive(let verifier) = mode { verifier } else { nil }
    // Another client of the filer may remove the name between the two calls.
    for _ in 0..<16 {
      do throws(Nfsstat4) {
        var open: (any FilerOpen)?
        var created = try add(name, in: directory, new, asked: attributes) { new throws(Nfsstat4) in
          let made = try export.client.create(
            name, in: directory.remote, attributes: new, verifier: verifier, access: access,
            as: user)
          open = made.1
          return made.0
        }
        created.file = FilerFile(created.object, access: access, user: user, open: open)
        return created
      } catch {
        guard error == .NFS4ERR_EXIST, mode == .unchecked else { throw error }
      }
      do throws(Nfsstat4) {
        let existing = try export.names.lookup(name, in: directory, as: user, since: nil)
        let change = ChangeInfo4(atomic: false, before: 0, after: Versions.transient())
        return Created(
          object: existing, file: nil, attributesSet: Bitmap4(), directoryChange: change)
      } catch {
        guard error == .NFS4ERR_NOENT else { throw error }
      }
    }
    throw .NFS4ERR_DELAY
  }

  /// - Throws: the errors of `NamespaceMutation.makeNode`.
  package func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: FilerObject, attributes: FileAttributes,
    for caller: Caller
  ) throws(Nfsstat4) -> Created {
    let user = try writer(of: directory, [name], caller)
    let kind: NfsFtype4 =
      switch type {
      case .dir: .NF4DIR
      case .lnk: .NF4LNK
      case .blk, .chr, .sock, .fifo: .NF4FIFO
      case .reg, .attrdir, .namedattr, .undefined: throw .NFS4ERR_BADTYPE
      }
    let new = try export.attributes.settable(attributes, type: kind, in: directory)
    let created = try add(name, in: directory, new, asked: attributes) { new throws(Nfsstat4) in
      try export.client.makeNode(type, named: name, in: directory.remote, attributes: new, as: user)
    }
    let seen = created.object.lastSeen
    // Another client's entry would have given the directory a later mtime.
    if kind == .NF4DIR, seen.status.modified == seen.status.accessed, !seen.status.isCoarse {
      export.entries.record(
        [], in: created.object, epoch: seen.epoch, ticket: seen.ticket, isComplete: true)
    }
    return created
  }

  private func add(
    _ name: [UInt8], in directory: FilerObject, _ new: FileAttributes, asked: FileAttributes,
    _ make: (FileAttributes) throws(Nfsstat4) -> FilerCreation
  ) throws(Nfsstat4) -> Created {
    try holding([directory]) { () throws(Nfsstat4) in
      let inherited =
        directory.cached(since: export.checkTime).flatMap(directory.cachedACL) ?? nil
      let inheritance = ACE4.FILE_INHERIT_ACE | ACE4.DIRECTORY_INHERIT_ACE
      let isPlain = new.acl == nil && inherited?.allSatisfy { $0.flag & inheritance == 0 } == true
      let ticket = Ticket()
      let (made, changes) = try changing([directory]) { () throws(Nfsstat4) in
        let made = try export.attributes.namingOwners(in: new, make)
        return (made, [Effect(made.directory, [(name, made.attributes.filehandle)])])
      }
      let object = try export.names.entry(made.attributes, named: name, in: directory, ticket)
      // A repeated exclusive create can find a file that has been changed since.
      if isPlain, object.type == .NF4REG {
        object.state.withLock {
          if $0.snapshot.status.size == 0 { $0.plainEpoch = $0.snapshot.epoch }
        }
      }
      return Created(
        object: object, file: nil, attributesSet: FilerAttributes.set(made.set, of: asked),
        directoryChange: changes[0])
    }
  }

  /// - Throws: the errors of `NamespaceMutation.link`.
  package func link(
    _ object: FilerObject, as name: [UInt8], in directory: FilerObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let user = try writer(of: directory, [name], caller)
    guard object.type != .NF4DIR else { throw .NFS4ERR_ISDIR }
    guard object.export === export else { throw .NFS4ERR_XDEV }
    let change = try holding([directory]) { () throws(Nfsstat4) in
      try changing([directory], affecting: [object]) { () throws(Nfsstat4) in
        let change = try export.client.link(object.remote, as: name, in: directory.remote, as: user)
        return ((), [Effect(change, [(name, object.remote)])])
      }.1[0]
    }
    export.observer?.named(
      object.handle, object.summary,
      at: [export.visibility.lastPath(of: object), path(of: name, in: directory)],
      in: export.definition)
    return change
  }

  /// - Throws: the errors of `NamespaceMutation.remove`.
  package func remove(
    _ name: [UInt8], in directory: FilerObject, expecting expected: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let user = try writer(of: directory, [name], caller)
    // The sweep in the background may not have reached a file that was just closed.
    if export.hiddenFiles.count > 0,
      let victim = try? find(name, in: directory, .anything, as: user), victim.type == .NF4DIR
    {
      export.hiddenFiles.sweep(victim, in: export)
    }
    return try holding([directory]) { () throws(Nfsstat4) in
      guard let object = try find(name, in: directory, expected, as: user) else {
        throw .NFS4ERR_NOENT
      }
      defer { export.observer?.unlinked(object.summary) }
      let hidden = export.hiddenFiles.name(for: object)
      let change = try changing([directory], affecting: [object]) { () throws(Nfsstat4) in
        guard let hidden else {
          let change = try export.client.remove(
            name, in: directory.remote, isDirectory: object.type == .NF4DIR, as: user)
          return ((), [Effect(change, [(name, nil)])])
        }
        let change = try export.client.rename(
          name, in: directory.remote, to: hidden, in: directory.remote, as: user)
        return ((), [Effect(change.source, [(name, nil), (hidden, object.remote)])])
      }.1[0]
      if let hidden { export.hiddenFiles.add(object, named: hidden, in: directory, by: user) }
      releaseIfLast(object)
      return change
    }
  }

  /// Removes the hidden name of a file that is no longer open.
  func removeHidden(
    _ name: [UInt8], of object: FilerObject, in directory: FilerObject, as user: AuthsysParms
  )
    throws(Nfsstat4)
  {
    try holding([directory]) { () throws(Nfsstat4) in
      _ = try changing([directory], affecting: [object]) { () throws(Nfsstat4) in
        let change = try export.client.remove(
          name, in: directory.remote, isDirectory: false, as: user)
        return ((), [Effect(change, [(name, nil)])])
      }
    }
    releaseIfLast(object)
  }

  /// Stops caching an object that has lost its last name. It would otherwise count as another
  /// handle of the next file with its number.
  private func releaseIfLast(_ object: FilerObject) {
    guard object.type == .NF4DIR || object.lastSeen.status.linkCount <= 1 else { return }
    export.objects.release(object)
  }

  /// - Throws: the errors of `NamespaceMutation.rename`.
  package func rename(
    _ name: [UInt8], in from: FilerObject, to newName: [UInt8], in to: FilerObject,
    expecting expectedSource: ExpectedEntry, replacing expectedTarget: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    let user = try writer(of: from, [name, newName], caller)
    try to.requireDirectory()
    guard to.export === export else { throw .NFS4ERR_XDEV }
    let directories = from.inode === to.inode ? [from] : [from, to]
    return try holding(directories) { () throws(Nfsstat4) in
      guard let source = try find(name, in: from, expectedSource, as: user) else {
        throw .NFS4ERR_NOENT
      }
      let sourceState = from.lastSeen.status.change
      let target = try find(newName, in: to, expectedTarget, as: user)
      let isSame = target?.inode === source.inode
      let oldPath = path(of: name, in: from)
      var undo: (() -> Void)?
      var hidden: [UInt8]?
      if let target, !isSame, source.type != .NF4DIR,
        let name = export.hiddenFiles.name(for: target)
      {
        undo = try keep(target, named: newName, as: name, in: to, by: user)
        hidden = name
      }
      var changes: [ChangeInfo4]
      do throws(Nfsstat4) {
        changes = try changing(directories, affecting: [source, target].compactMap { $0 }) {
          () throws(Nfsstat4) in
          let change = try export.client.rename(
            name, in: from.remote, to: newName, in: to.remote, as: user)
          // Another machine may have put something else than `source` under the name.
          guard change.source.atomic?.before == sourceState else {
            let seen = [change.source, change.target].prefix(directories.count)
            return ((), seen.map { Effect(unexplained: $0) })
          }
          // Both names remain if they are links to one file.
          let (left, came) = (
            (name, isSame ? source.remote : nil), (newName, Optional(source.remote))
          )
          guard directories.count == 2 else { return ((), [Effect(change.source, [left, came])]) }
          return ((), [Effect(change.source, [left]), Effect(change.target, [came])])
        }.1
      } catch {
        undo?()
        throw error
      }
      source.record(FilerObject.Location(directory: to.remote, name: newName))
      export.observer?.permissionsChanged(of: source.summary, at: oldPath)
      if let target { export.observer?.unlinked(target.summary) }
      if let target, !isSame { releaseIfLast(target) }
      if let target, let hidden {
        export.hiddenFiles.add(target, named: hidden, in: to, by: user)
        for index in changes.indices { changes[index].atomic = false }
      }
      export.observer?.named(
        source.handle, source.summary, at: [path(of: newName, in: to)], in: export.definition)
      return RenameResult(source: changes[0], target: changes[changes.count - 1])
    }
  }

  /// Gives a hidden name to an open file that is about to be replaced. A link keeps the name from
  /// being missing for a moment, but not every user may make one.
  /// - Returns: a function that restores the previous state.
  private func keep(
    _ file: FilerObject, named name: [UInt8], as hidden: [UInt8], in directory: FilerObject,
    by user: AuthsysParms
  ) throws(Nfsstat4) -> () -> Void {
    let (client, here) = (export.client, directory.remote)
    func run(_ body: () throws(Nfsstat4) -> Void) throws(Nfsstat4) {
      _ = try changing([directory], affecting: [file]) { () throws(Nfsstat4) in
        try body()
        return ((), [Effect(.unknown, [])])
      }
    }
    let isLinked =
      (try? run { () throws(Nfsstat4) in
        _ = try client.link(file.remote, as: hidden, in: here, as: user)
      }) != nil
    if !isLinked {
      try run { () throws(Nfsstat4) in
        _ = try client.rename(name, in: here, to: hidden, in: here, as: user)
      }
    }
    return {
      try? run { () throws(Nfsstat4) in
        if isLinked {
          _ = try client.remove(hidden, in: here, isDirectory: false, as: user)
        } else {
          _ = try client.rename(hidden, in: here, to: name, in: here, as: user)
        }
      }
    }
  }

  // MARK: Common steps

  /// Returns the caller's credential if the export lets the caller change these entries.
  private func writer(of directory: FilerObject, _ names: [[UInt8]], _ caller: Caller)
    throws(Nfsstat4) -> AuthsysParms
  {
    try directory.requireDirectory()
    for name in names { try NFS4.checkName(name) }
    return try export.writer(caller)
  }

  /// Returns the object that a name leads to.
  /// - Throws: NFS4ERR_DELAY if it is not the expected one; NFS4ERR_FILE_OPEN for a hidden name.
  private func find(
    _ name: [UInt8], in directory: FilerObject, _ expected: ExpectedEntry, as user: AuthsysParms
  ) throws(Nfsstat4) -> FilerObject? {
    var object: FilerObject?
    do throws(Nfsstat4) {
      object = try export.names.lookup(name, in: directory, as: user, since: export.checkTime)
    } catch {
      guard error == .NFS4ERR_NOENT else { throw error }
    }
    switch expected {
    case .nothing where object != nil: throw .NFS4ERR_DELAY
    case .object(let handle) where object != nil && object?.handle != handle: throw .NFS4ERR_DELAY
    default: break
    }
    if let object, export.hiddenFiles.isHidden(name, of: object) { throw .NFS4ERR_FILE_OPEN }
    return object
  }

  private func path(of name: [UInt8], in directory: FilerObject) -> [UInt8]? {
    export.visibility.lastPath(of: directory).map { $0.isEmpty ? name : $0 + "/".utf8 + name }
  }

  /// Keeps other calls from changing the entries of one or two directories.
  private func holding<Value: Sendable>(
    _ directories: [FilerObject], _ body: () throws(Nfsstat4) -> Value
  ) throws(Nfsstat4) -> Value {
    let ordered = directories.sorted { ObjectIdentifier($0.inode) < ObjectIdentifier($1.inode) }
    guard let first = ordered.first else { return try body() }
    return try first.inode.entries.withLock { _ throws(Nfsstat4) in
      try holding(Array(ordered.dropFirst()), body)
    }
  }

  /// What a change has done to one directory.
  private struct Effect {
    let change: FilerDirectoryChange
    let names: [(name: [UInt8], handle: NfsFh4?)]

    init(_ change: FilerDirectoryChange, _ names: [(name: [UInt8], handle: NfsFh4?)]) {
      self.change = change
      self.names = names
    }

    /// An effect after which no cached name remains.
    init(unexplained change: FilerDirectoryChange) {
      var change = change
      change.atomic = nil
      self.init(change, [])
    }
  }

  /// Runs a change of directories. If the filer shows that it was the only one, their cached names
  /// and rights remain, here and at the client.
  /// - Parameters:
  ///   - others: the objects whose attributes change too.
  ///   - body: returns also the effect on each directory.
  private func changing<Value>(
    _ directories: [FilerObject], affecting others: [FilerObject] = [],
    _ body: () throws(Nfsstat4) -> (Value, [Effect])
  ) throws(Nfsstat4) -> (Value, [ChangeInfo4]) {
    let before = directories.map { $0.cached(since: .seconds(Int32.min)) }
    for object in others {
      export.versions.delegations?.release(object.lastSeen.status)
      export.recentOpens.withLock { $0[object.remote] = nil }
    }
    let begun = (directories + others).map { $0.inode.beginChange() }
    let result = Result(catching: body)
    for (object, ticket) in zip(others, begun.dropFirst(directories.count)) {
      object.inode.endChange(ticket, isModified: false)
    }
    guard case .success(let (value, effects)) = result else {
      for (directory, ticket) in zip(directories, begun) {
        // The failure may mean that a cached name was wrong.
        export.entries.forget(directory)
        directory.inode.endChange(ticket, isModified: false)
      }
      return (try result.get().0, [])
    }
    let changes = directories.indices.map {
      finish(effects[$0], in: directories[$0], before: before[$0], begun[$0])
    }
    return (value, changes)
  }

  private func finish(
    _ effect: Effect, in directory: FilerObject, before: FilerObject.Snapshot?, _ begun: Ticket
  ) -> ChangeInfo4 {
    let earlier = before.map(directory.change) ?? Versions.transient()
    let atomic = effect.change.atomic
    // If case is ignored, another spelling of the name may be cached as missing.
    let isOnlyChange =
      atomic != nil && atomic?.before == before?.status.change
      && atomic?.after == effect.change.attributes?.change && !export.ignoresCase(in: directory)
    if let before, isOnlyChange {
      export.entries.record(effect.names, in: directory, epoch: before.epoch, ticket: nil)
    }
    guard let ticket = directory.inode.endChange(begun, isModified: true),
      let found = effect.change.attributes,
      let after = try? directory.absorb(found, ticket, keepsEpoch: isOnlyChange)
    else { return ChangeInfo4(atomic: false, before: earlier, after: Versions.transient()) }
    if atomic?.after == found.change {
      export.entries.record(effect.names, in: directory, epoch: after.epoch, ticket: ticket)
    }
    return ChangeInfo4(
      atomic: after.epoch == before?.epoch, before: earlier, after: directory.change(after))
  }
}
