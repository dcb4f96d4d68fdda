import Exports
import FilerClients
import NFSv4
import ONCRPC
import Support
import Synchronization
import VFS

/// Creates, links, removes and renames entries at a filer. See `NamespaceMutation`.
///
/// Changes of one directory are in flight together, and the filer orders them.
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
        var created = try add(name, in: directory, new, asked: attributes, by: user) {
          new throws(Nfsstat4) in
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
        let change = ChangeInfo4(atomic: false, before: 0, after: RemoteChange.transient())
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
    let created = try add(name, in: directory, new, asked: attributes, by: user) {
      new throws(Nfsstat4) in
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
    by user: AuthsysParms, _ make: (FileAttributes) throws(Nfsstat4) -> FilerCreation
  ) throws(Nfsstat4) -> Created {
    let ticket = Ticket()
    let (made, changes) = try changing([directory]) { () throws(Nfsstat4) in
      let made = try export.attributes.namingOwners(in: new, make)
      return (made, [Effect(made.directory, [(name, made.attributes.filehandle)])])
    }
    let object = try export.names.entry(made.attributes, named: name, in: directory, ticket)
    object.state.withLock { $0.snapshot.foreignChange = nil }
    export.accessReplies.record(made.rights, of: user, to: object, ticket)
    return Created(
      object: object, file: nil, attributesSet: FilerAttributes.set(made.set, of: asked),
      directoryChange: changes[0])
  }

  /// - Throws: the errors of `NamespaceMutation.link`.
  package func link(
    _ object: FilerObject, as name: [UInt8], in directory: FilerObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let user = try writer(of: directory, [name], caller)
    guard object.type != .NF4DIR else { throw .NFS4ERR_ISDIR }
    guard object.export === export else { throw .NFS4ERR_XDEV }
    let change = try changing([directory], affecting: [object]) { () throws(Nfsstat4) in
      let change = try export.client.link(object.remote, as: name, in: directory.remote, as: user)
      return ((), [Effect(change, [(name, object.remote)])])
    }.1[0]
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
    guard let object = try find(name, in: directory, expected, as: user) else {
      throw .NFS4ERR_NOENT
    }
    return try remove(name, of: object, in: directory, as: user)
  }

  /// An NFSv4 filer keeps a removed file for as long as the MDS has it open. With NFSv3, a client
  /// renames a file that it has open itself, and others get NFS4ERR_STALE, as on a direct mount.
  func remove(
    _ name: [UInt8], of object: FilerObject, in directory: FilerObject, as user: AuthsysParms
  ) throws(Nfsstat4) -> ChangeInfo4 {
    defer { export.observer?.unlinked(object.summary) }
    let isLast = object.hasOneName
    let change = try changing([directory], affecting: [object]) { () throws(Nfsstat4) in
      let change = try export.client.remove(
        name, in: directory.remote, isDirectory: object.type == .NF4DIR, as: user)
      return ((), [Effect(change, [(name, nil)])])
    }.1[0]
    if isLast { release(object) }
    return change
  }

  /// Stops caching an object that has lost its last name. It would otherwise count as another
  /// handle of the next file with its number.
  private func release(_ object: FilerObject) {
    object.state.withLock { $0.isUnlinked = true }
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
    let begun = Ticket()
    guard let source = try find(name, in: from, expectedSource, as: user) else {
      throw .NFS4ERR_NOENT
    }
    let sourceState = from.lastSeen.status.change
    let target = try find(newName, in: to, expectedTarget, as: user)
    let isSame = target?.inode === source.inode
    let isLast = !isSame && target?.hasOneName == true
    let oldPath = path(of: name, in: from)
    let changes = try changing(directories, affecting: [source, target].compactMap { $0 }) {
      () throws(Nfsstat4) in
      let change = try export.client.rename(
        name, in: from.remote, to: newName, in: to.remote, as: user)
      // Both names remain if they are links to one file.
      let (left, came) = ((name, isSame ? source.remote : nil), (newName, Optional(source.remote)))
      var effects =
        directories.count == 2
        ? [Effect(change.source, [left]), Effect(change.target, [came])]
        : [Effect(change.source, [left, came])]
      // Another call or another machine may have put something else than `source` under the name.
      if change.source.atomic?.before != sourceState
        || from.inode.state.withLock({ $0.ownSerial }) > begun.serial
      {
        for index in effects.indices { effects[index].change.atomic = nil }
      }
      return ((), effects)
    }.1
    source.record(FilerObject.Location(directory: to.remote, name: newName))
    export.observer?.permissionsChanged(of: source.summary, at: oldPath)
    if let target {
      if isLast { release(target) }
      export.observer?.unlinked(target.summary)
    }
    export.observer?.named(
      source.handle, source.summary, at: [path(of: newName, in: to)], in: export.definition)
    return RenameResult(source: changes[0], target: changes[changes.count - 1])
  }

  // MARK: Common steps

  /// Returns the caller's credential if the export lets the caller change these entries.
  func writer(of directory: FilerObject, _ names: [[UInt8]], _ caller: Caller)
    throws(Nfsstat4) -> AuthsysParms
  {
    try directory.requireDirectory()
    for name in names { try NFS4.checkName(name) }
    return try export.writer(caller)
  }

  /// Returns the object that a name leads to.
  /// - Throws: NFS4ERR_DELAY if it is not the expected one.
  private func find(
    _ name: [UInt8], in directory: FilerObject, _ expected: ExpectedEntry, as user: AuthsysParms
  ) throws(Nfsstat4) -> FilerObject? {
    // The caller has just looked the name up, and another request would be no more certain.
    if directory.isBusy {
      if case .nothing = expected { return nil }
      if case .object(let handle) = expected, let known = try? export.object(handle) {
        return known
      }
    }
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
    return object
  }

  private func path(of name: [UInt8], in directory: FilerObject) -> [UInt8]? {
    export.visibility.lastPath(of: directory).map { $0.isEmpty ? name : $0 + "/".utf8 + name }
  }

  /// What a change has done to one directory.
  private struct Effect {
    var change: FilerDirectoryChange
    let names: [(name: [UInt8], handle: NfsFh4?)]

    init(_ change: FilerDirectoryChange, _ names: [(name: [UInt8], handle: NfsFh4?)]) {
      self.change = change
      self.names = names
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
    let before = directories.map { $0.cached(since: .distantPast) }
    for object in others {
      export.versions.delegations.release(object)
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
    let earlier = before.map(directory.change) ?? RemoteChange.transient()
    let atomic = effect.change.atomic
    export.entries.doubt(effect.names.map(\.name), in: directory, isOwnChange: true)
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
    else { return ChangeInfo4(atomic: false, before: earlier, after: RemoteChange.transient()) }
    if let before, let atomic, atomic.before != before.status.change {
      directory.state.withLock { $0.changedByOthersAt = begun.sentAt }
    }
    if atomic?.after == found.change {
      export.entries.record(effect.names, in: directory, epoch: after.epoch, ticket: ticket)
    }
    return ChangeInfo4(
      atomic: after.epoch == before?.epoch, before: earlier, after: directory.change(after))
  }
}

extension FilerObject {
  /// Whether the removal of a name leaves it without any.
  fileprivate var hasOneName: Bool { type == .NF4DIR || lastSeen.status.linkCount <= 1 }
}
