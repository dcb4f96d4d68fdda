import Coherence
import NFSClient
import NFSState
import NFSv4
import NIOCore
import VFS

/// A simulated client of a writable export. It makes one change after another, and repeats each
/// request until the MDS has executed or rejected it.
final class DirectoryWriter: CoherenceParty {
  let session: CoherenceSession
  /// Whether a change has begun and is not acknowledged yet.
  private(set) var isChanging = false
  /// Whether the client has stopped starting new changes.
  var isResting = false
  /// The file that is open for writing. It is reclaimed after a restart or failover.
  private var opened: (file: NfsFh4, stateid: Stateid4)?
  private let world: CoherenceWorld
  private let tree: CoherenceTree
  private let oracle: DirectoryOracle

  init(
    _ world: CoherenceWorld, _ tree: CoherenceTree, number: UInt8, _ oracle: DirectoryOracle,
    server: @escaping () -> CoherenceServer?
  ) {
    self.world = world
    self.tree = tree
    self.oracle = oracle
    let host = CoherenceHost("writer \(number)")
    session = CoherenceSession(
      world, name: host.name,
      caller: Caller(
        principal: .sys(uid: 1000, gid: 1000, gids: []), address: [10, 0, 2, number],
        isPrivileged: true),
      host: host, lease: LeaseClock(), server: server)
    session.party = self
    session.restart()
    scheduleNext()
  }

  func sessionReplaced() {
    guard let file = opened?.file else { return session.completeReclaim() }
    let arguments = OPEN4args(
      .previous(.OPEN_DELEGATE_NONE), access: OPEN4.SHARE_ACCESS_WRITE,
      owner: StateOwner4(clientid: 0, owner: [1]))
    session.call(OPEN.self, arguments, on: file) { [self] results in
      guard var results else { return }
      if (try? results.next(PUTFH.self)) != nil, let open = try? results.next(OPEN.self),
        opened?.file == file
      {
        opened = (file, open.stateid)
      }
      session.completeReclaim()
    }
  }

  func stateRevoked() {}

  func callback(_ directive: MetadataDirective) -> Nfsstat4 { .NFS4ERR_NOTSUPP }

  private func scheduleNext() {
    isChanging = false
    opened = nil
    world.post(after: world.duration(0...4000), on: session.host) { [weak self] in self?.begin() }
  }

  private func pickName() -> (directory: CoherenceTree.Object, name: [UInt8]) {
    let id = UInt64.random(in: CoherenceTree.subdirectories, using: &world.random)
    return (CoherenceTree.Object(id: id), world.pick(CoherenceTree.entryNames) ?? [])
  }

  private func begin() {
    guard !isResting else { return }
    isChanging = true
    let ((directory, name), (other, newName)) = (pickName(), pickName())
    let object = CoherenceTree.Object(id: tree.listing(of: directory.id)[name] ?? 2)
    switch Int.random(in: 0..<9, using: &world.random) {
    case 0, 1:
      change(.rename, of: directory) { builder in
        builder.append(SAVEFH.self, Void4())
        builder.append(PUTFH.self, PUTFH4args(object: other.handle))
        builder.append(RENAME.self, RENAME4args(oldname: name, newname: newName))
      }
    case 2:
      change(.link, of: object) { builder in
        builder.append(SAVEFH.self, Void4())
        builder.append(PUTFH.self, PUTFH4args(object: other.handle))
        builder.append(LINK.self, LINK4args(newname: newName))
      }
    case 3: change(.remove, of: directory) { $0.append(REMOVE.self, REMOVE4args(target: name)) }
    case 4:
      let arguments = CREATE4args(objtype: .lnk(newName), objname: name, createattrs: Fattr4())
      change(.create, of: directory) { $0.append(CREATE.self, arguments) }
    case 5: change(.write, of: object) { $0.append(WRITE.self, Self.writing(.anonymous)) }
    case 6:
      var attributes = FileAttributes()
      attributes.mode = 0o644
      let arguments = SETATTR4args(stateid: .anonymous, objAttributes: Fattr4(attributes))
      change(.setAttributes, of: object) { $0.append(SETATTR.self, arguments) }
    default: rewrite(name, in: directory)
    }
  }

  private static func writing(_ stateid: Stateid4) -> WRITE4args {
    WRITE4args(
      stateid: stateid, offset: 0, stable: .FILE_SYNC4, data: ByteBuffer(integer: UInt64(0)))
  }

  /// Opens or creates a file, writes it in place after a while, and closes it. If the open
  /// also reads, it is idle until then.
  private func rewrite(_ name: [UInt8], in directory: CoherenceTree.Object) {
    let access = world.chance(2, in: 3) ? OPEN4.SHARE_ACCESS_BOTH : OPEN4.SHARE_ACCESS_WRITE
    let arguments = OPEN4args(
      seqid: 0, shareAccess: access, shareDeny: 0,
      owner: StateOwner4(clientid: 0, owner: [1]), openhow: .create(.unchecked(Fattr4())),
      claim: .null(name))
    let open = { (builder: inout CompoundBuilder) in
      builder.append(OPEN.self, arguments)
      builder.append(GETFH.self, Void4())
    }
    send(nil, to: directory.handle, open) { [self] results in
      var results = results
      guard (try? results.next(PUTFH.self)) != nil,
        let stateid = try? results.next(OPEN.self).stateid,
        let file = try? results.next(GETFH.self).object
      else { return scheduleNext() }
      opened = (file, stateid)
      let current = { self.opened?.stateid ?? stateid }
      world.post(after: world.duration(0...3000), on: session.host) { [self] in
        send(.rewrite, to: file, { $0.append(WRITE.self, Self.writing(current())) }) { [self] _ in
          let close = CLOSE4args(seqid: 0, openStateid: current())
          send(nil, to: file, { $0.append(CLOSE.self, close) }) { [self] _ in scheduleNext() }
        }
      }
    }
  }

  private func change(
    _ event: DirectoryHistory.Event, of object: CoherenceTree.Object,
    _ build: @escaping (inout CompoundBuilder) -> Void
  ) {
    send(event, to: object.handle, build) { [self] _ in scheduleNext() }
  }

  /// - Parameter event: counted if the request succeeds.
  private func send(
    _ event: DirectoryHistory.Event?, to handle: NfsFh4,
    _ build: @escaping (inout CompoundBuilder) -> Void,
    _ completion: @escaping (CompoundResults) -> Void
  ) {
    session.call(
      { builder in
        builder.append(PUTFH.self, PUTFH4args(object: handle))
        build(&builder)
      },
      { [self] results in
        guard let results, results.status != .NFS4ERR_DELAY, results.status != .NFS4ERR_GRACE else {
          oracle.count(.delay)
          return world.post(after: world.duration(5...400), on: session.host) { [self] in
            send(event, to: handle, build, completion)
          }
        }
        world.note("\(session.host.name): \(event.map { "\($0)" } ?? "request") \(results.status)")
        if let event, results.status == .NFS4_OK { oracle.count(event) }
        completion(results)
      })
  }
}
