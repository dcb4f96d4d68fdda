import Glibc
import InProcessCluster
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import Support
import TestHistory

/// Uses an export with the COMPOUNDs that Linux sends, but without caches and delegations.
///
/// It keeps its session when a connection breaks. It replaces the session only in ``recover()``, so
/// any other loss of state shows in a result.
final class RawMount: BlockingClient, HistoryClient {
  /// What all opens of one file by one user share.
  private final class OpenState {
    let handle: NfsFh4
    let user: Int
    var stateid = Stateid4.anonymous
    var lock: Stateid4?
    var count = 0
    var isLost = false

    init(_ handle: NfsFh4, user: Int) {
      self.handle = handle
      self.user = user
    }
  }

  private struct WrongStateid: Error {
    let previous: Stateid4, next: Stateid4
  }

  private let cluster: InProcessCluster
  private let server: InProcessNode
  private let export: String
  private let isWriter: Bool
  private var client: RawClient
  private var user = 0
  private var directories: [Int: NfsFh4] = [:]
  private var states: [OpenState] = []
  /// The file that is open in each directory.
  private var files: [Int: OpenState] = [:]

  private var owner: StateOwner4 { StateOwner4(clientid: client.clientid, owner: [UInt8(user)]) }
  private var lockType: NfsLockType4 { isWriter ? .WRITE_LT : .READ_LT }

  init(
    _ export: String, from server: InProcessNode, in cluster: InProcessCluster, writes: Bool = false
  ) throws {
    self.export = export
    self.server = server
    self.cluster = cluster
    isWriter = writes
    client = try RawClient(server.nfsConnection())
  }

  func perform(_ request: MountHistory.Request, in directory: Int, as user: Int) throws -> String {
    self.user = 0
    let parent = try directories[directory] ?? stat("\(export)/\(directory)", in: nil).handle
    directories[directory] = parent
    self.user = user
    var result = ""
    let status = try nfsStatus { result = try perform(request, in: directory, parent) }
    return status == .NFS4_OK ? result : "\(status)"
  }

  private func perform(_ request: MountHistory.Request, in directory: Int, _ parent: NfsFh4) throws
    -> String
  {
    // Linux opens by filehandle if it has the name in its cache.
    let isCached = directory % 2 == 1
    switch (request, files[directory]) {
    case (.list, _):
      // Linux revalidates a directory when it is opened.
      try perform(GETATTR.self, .ofLinux, on: parent)
      var arguments = READDIR4args(
        cookie: 0, cookieverf: 0, dircount: 0, maxcount: 8192,
        attrRequest: GETATTR4args.ofLinux.attrRequest
      )
      var names: [String] = []
      while true {
        let reply = try perform(READDIR.self, arguments, on: parent)
        names += reply.entries.map { String(decoding: $0.name, as: UTF8.self) }
        guard !reply.eof, let last = reply.entries.last else { return names.joined(separator: " ") }
        arguments.cookie = last.cookie
      }
    case (.stat(let name), _):
      let found = try stat(name, in: parent).attributes
      return describe(found)
        + ", links \(found.numlinks ?? 0), inode \(found.fileid ?? 0), change \(found.change ?? 0)"
    case (.execute(let name), _):
      let opened = try open(name, in: parent, isCached: isCached)
      try close(opened.state)
      return "\(opened.access)"
    case (.head(let name, let byteCount), _):
      let state = try open(name, in: parent, isCached: isCached).state
      let contents = Result { try read(state, byteCount: byteCount) }
      try close(state)
      return try contents.get()
    case (.open(let name), _):
      let opened = try open(name, in: parent, isCached: isCached)
      files[directory] = opened.state
      return describe(opened.attributes)
    case (.change(let change), _): try make(change, in: parent)
    case (.team, _): preconditionFailure("only Linux clients run the history of a team")
    case (_, nil): return "not open"
    case (.close, let state?):
      files[directory] = nil
      try close(state)
    case (_, let state?) where state.isLost: return "lost"
    case (.read, let state?), (.readAsAnother, let state?): return try read(state, byteCount: .max)
    case (.fstat, let state?):
      let reply = try perform(GETATTR.self, .ofLinux, on: state.handle)
      let found = try FileAttributes(decoding: reply.objAttributes)
      return describe(found) + ", links \(found.numlinks ?? 0)"
    case (.toggleLock, let state?): try state.lock == nil ? lock(state) : unlock(state)
    }
    return "done"
  }

  private func describe(_ found: FileAttributes) -> String {
    "size \(found.size ?? 0), mode \(String(found.mode ?? 0, radix: 8))"
  }

  // MARK: Calls

  func call<Value>(_ build: (inout CompoundBuilder) -> Void, read: Reader<Value>) throws -> Value {
    var results = try send(on: nil, build)
    return try read(&results)
  }

  /// Sends a COMPOUND until its reply is final, and returns the results after those of PUTFH.
  private func send(
    on handle: NfsFh4?, changesState: Bool = false, _ build: (inout CompoundBuilder) -> Void
  ) throws -> CompoundResults {
    let (uid, gid) = MountHistory.users[user]
    client.credential = AuthsysParms(uid: uid, gid: gid).credential
    var (unanswered, reply): (RPCCall?, ByteBuffer) = (nil, ByteBuffer())
    try cluster.wait(for: "a final reply") {
      var session = client.session
      let call =
        unanswered
        ?? client.call(
          session.request(cachethis: changesState) {
            if let handle { $0.append(PUTFH.self, PUTFH4args(object: handle)) }
            build(&$0)
          })
      client.session = session
      unanswered = call
      do {
        reply = try client.connection.results(of: call)
      } catch let failure as RawConnection.Failure where !failure.isTimeout {
        if let next = try? server.nfsConnection() { client = RawClient(next, sharing: client) }
        client.credential = AuthsysParms(uid: uid, gid: gid).credential
        return false
      }
      var results = try CompoundResults(reply)
      if try nfsStatus(of: { try results.next(SEQUENCE.self) }) != .NFS4ERR_DELAY {
        unanswered = nil
      }
      // Linux ignores the failure of the operations that follow an OPEN, and does not open again.
      if (try? results.next(PUTFH.self)) != nil, (try? results.next(OPEN.self)) != nil {
        return true
      }
      return ![.NFS4ERR_DELAY, .NFS4ERR_GRACE, .NFS4ERR_RETRY_UNCACHED_REP].contains(results.status)
    }
    var results = try CompoundResults(reply)
    if try results.next(SEQUENCE.self).statusFlags.contains(.CB_PATH_DOWN_SESSION) {
      let arguments = BIND_CONN_TO_SESSION4args(
        sessid: client.session.id, dir: .CDFC4_FORE_OR_BOTH, useConnInRdmaMode: false)
      // The flag is set again if this fails.
      _ = try? client.alone(BIND_CONN_TO_SESSION.self, arguments)
    }
    if handle != nil { _ = try results.next(PUTFH.self) }
    return results
  }

  /// Runs an operation that changes state, so the server is asked to cache the reply.
  @discardableResult
  private func call<Op: NfsOperation>(_: Op.Type, _ arguments: Op.Arguments, on handle: NfsFh4?)
    throws -> Op.Resok
  {
    var results = try send(on: handle, changesState: true) { $0.append(Op.self, arguments) }
    return try results.next(Op.self)
  }

  /// Waits until the session is lost, and reclaims all opens and locks in a new one.
  func recover() throws {
    try cluster.wait(for: "the loss of the session") {
      try nfsStatus { try send(on: nil) { _ in } } == .NFS4ERR_BADSESSION
    }
    try cluster.wait(for: "a new session") {
      let next = try? RawClient(server.nfsConnection(), parameters: client.session.parameters)
      client = next ?? client
      return next != nil
    }
    let lease = GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.LEASE_TIME]))
    _ = try send(on: nil) {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(GETATTR.self, lease)
    }
    for state in states {
      user = state.user
      let status = try nfsStatus {
        state.stateid = try call(
          OPEN.self, opening(.previous(.OPEN_DELEGATE_NONE)), on: state.handle
        ).stateid
        if state.lock != nil { try lock(state, reclaims: true) }
      }
      state.isLost = status != .NFS4_OK
    }
    states.removeAll(where: \.isLost)
    try call(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false), on: nil)
  }

  // MARK: Files

  private func stat(_ path: String, in directory: NfsFh4?) throws -> (
    handle: NfsFh4, attributes: FileAttributes
  ) {
    let (handle, found) = try walk(path.split(separator: "/"), from: directory) {
      $0.append(GETFH.self, Void4())
      $0.append(GETATTR.self, .ofLinux)
    } read: { results throws(CompoundError) in
      (try results.next(GETFH.self).object.detached(), try results.next(GETATTR.self))
    }
    return (handle, try FileAttributes(decoding: found.objAttributes))
  }

  private func opening(_ claim: OpenClaim4) -> OPEN4args {
    let access = isWriter ? OPEN4.SHARE_ACCESS_BOTH : OPEN4.SHARE_ACCESS_READ
    return OPEN4args(claim, access: access | OPEN4.SHARE_ACCESS_WANT_NO_DELEG, owner: owner)
  }

  private func open(
    _ name: String, in directory: NfsFh4, isCached: Bool = false, how: Openflag4 = .nocreate
  ) throws -> (state: OpenState, access: Access4, attributes: FileAttributes) {
    let known = isCached ? try stat(name, in: directory).handle : nil
    var arguments = opening(isCached ? .fh : .null(Array(name.utf8)))
    arguments.openhow = how
    var results: CompoundResults
    let stateid: Stateid4
    do {
      results = try send(on: known ?? directory, changesState: true) {
        $0.append(OPEN.self, arguments)
        if known == nil { $0.append(GETFH.self, Void4()) }
        $0.append(ACCESS.self, .ofLinux)
        $0.append(GETATTR.self, .ofLinux)
      }
      stateid = try results.next(OPEN.self).stateid
    } catch CompoundError.status(.NFS4ERR_STALE, _) where isCached {
      return try open(name, in: directory)
    }
    let handle = try known ?? results.next(GETFH.self).object.detached()
    let state = states.first { $0.handle == handle && $0.user == user } ?? .init(handle, user: user)
    // Linux waits for the missing replies if the sequence number does not rise by one.
    guard stateid.seqid == state.stateid.seqid + 1,
      state.count == 0 || stateid.other == state.stateid.other
    else { throw WrongStateid(previous: state.stateid, next: stateid) }
    if state.count == 0 { states.append(state) }
    state.stateid = stateid
    state.count = state.count + 1
    // The MDS withholds a new version's attributes while a peer may still serve the old one.
    if results.status == .NFS4ERR_DELAY {
      results = try send(on: handle) {
        $0.append(ACCESS.self, .ofLinux)
        $0.append(GETATTR.self, .ofLinux)
      }
    }
    let access = try results.next(ACCESS.self).access
    return (state, access, try FileAttributes(decoding: results.next(GETATTR.self).objAttributes))
  }

  private func close(_ state: OpenState) throws {
    state.count -= 1
    guard state.count == 0, !state.isLost else { return }
    states.removeAll { $0 === state }
    user = state.user
    try unlock(state)
    var results = try send(on: state.handle, changesState: true) {
      $0.append(GETATTR.self, .ofLinux)
      $0.append(CLOSE.self, CLOSE4args(seqid: 0, openStateid: state.stateid))
    }
    _ = try (results.next(GETATTR.self), results.next(CLOSE.self))
  }

  private func read(_ state: OpenState, byteCount: Int) throws -> String {
    let stateid = Stateid4(seqid: 0, other: (state.lock ?? state.stateid).other)
    var bytes = ByteBuffer()
    while bytes.readableBytes < byteCount {
      let arguments = READ4args(
        stateid: stateid, offset: UInt64(bytes.readableBytes),
        count: UInt32(min(byteCount - bytes.readableBytes, 1 << 18)))
      let reply = try perform(READ.self, arguments, on: state.handle)
      for part in reply.data { bytes.writeImmutableBuffer(part) }
      if reply.eof { break }
    }
    return "\(bytes.readableBytes) bytes with hash \(FileID(hashing: bytes).high)"
  }

  private func lock(_ state: OpenState, reclaims: Bool = false) throws {
    let arguments = LOCK4args(lockType, under: state.stateid, owner: owner, reclaims: reclaims)
    state.lock = try call(LOCK.self, arguments, on: state.handle).lockStateid
  }

  private func unlock(_ state: OpenState) throws {
    guard let lock = state.lock else { return }
    state.lock = nil
    let arguments = LOCKU4args(
      locktype: lockType, seqid: 0, lockStateid: lock, offset: 0, length: .max)
    let unlocked = try call(LOCKU.self, arguments, on: state.handle).lockStateid
    // Linux ignores the result.
    _ = try nfsStatus { try call(FREE_STATEID.self, .init(stateid: unlocked), on: nil) }
  }

  private func make(_ change: MountHistory.Change, in parent: NfsFh4) throws {
    var attributes = FileAttributes()
    func write(_ name: String, in directory: NfsFh4) throws {
      attributes.mode = 0o755
      let state = try open(name, in: directory, how: .create(.unchecked(Fattr4(attributes)))).state
      let arguments = WRITE4args(
        stateid: state.stateid, offset: 0, stable: .UNSTABLE4,
        data: ByteBuffer(bytes: change.contents))
      try call(WRITE.self, arguments, on: state.handle)
      try close(state)
    }
    func set(_ name: String) throws {
      let arguments = SETATTR4args(stateid: .anonymous, objAttributes: Fattr4(attributes))
      try call(SETATTR.self, arguments, on: stat(name, in: parent).handle)
    }
    func run<Op: NfsOperation>(_: Op.Type, _ arguments: Op.Arguments, saved: NfsFh4) throws {
      var results = try send(on: saved, changesState: true) {
        $0.append(SAVEFH.self, Void4())
        $0.append(PUTFH.self, PUTFH4args(object: parent))
        $0.append(Op.self, arguments)
      }
      _ = try (results.next(SAVEFH.self), results.next(PUTFH.self), results.next(Op.self))
    }
    func rename(_ name: String, in directory: NfsFh4, to new: String) throws {
      let names = RENAME4args(oldname: Array(name.utf8), newname: Array(new.utf8))
      try run(RENAME.self, names, saved: directory)
    }
    switch change {
    case .write(let name, _): try write(name, in: parent)
    case .replace(let name, _):
      let root = try stat(export, in: nil).handle
      try write("new", in: root)
      try rename("new", in: root, to: name)
    case .remove(let name): try call(REMOVE.self, REMOVE4args(target: Array(name.utf8)), on: parent)
    case .rename(let name, let new): try rename(name, in: parent, to: new)
    case .link(let name, let new):
      let file = try stat(name, in: parent).handle
      try run(LINK.self, LINK4args(newname: Array(new.utf8)), saved: file)
    case .chmod(let name, let mode):
      attributes.mode = mode
      try set(name)
    case .chgrp(let name):
      attributes.ownerGroup = .id(MountHistory.users[2].gid)
      try set(name)
    case .setfacl(let name):
      attributes.acl = MountHistory.Change.aces.map {
        Nfsace4(type: ACE4.ACCESS_ALLOWED_ACE_TYPE, flag: 0, accessMask: $0, who: Array($1.utf8))
      }
      try set(name)
    case .touch(let name):
      attributes.timeModifySet = .serverTime
      try set(name)
    }
  }
}
