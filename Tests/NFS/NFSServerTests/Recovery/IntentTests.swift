import NFSClient
import NFSServer
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import Synchronization
import Testing
import XDR

/// Tests what a client gets if it repeats a call at the next leader.
@Suite struct IntentTests {
  /// Keeps the journal in its stored form.
  private final class Store: IntentStore {
    let coversDisks = true
    enum Fault { case none, failsBeforeWrite, failsAfterWrite }

    let bytes = Mutex(ByteBuffer())
    let fault = Mutex(Fault.none)
    /// Runs during the next write.
    let interlude = Mutex<ChangesTests.Late?>(nil)

    var inheritedIntents: [IntentRecord] {
      var decoder = XDRDecoder(bytes.withLock { $0 })
      var records = [IntentRecord]()
      while let record = try? IntentRecord(from: &decoder) { records.append(record) }
      return records
    }

    func write(_ records: [IntentRecord], replacing: Bool) -> Bool {
      interlude.withLock { $0.take() }?.run()
      let fault = fault.withLock { $0 }
      guard fault != .failsBeforeWrite else { return false }
      bytes.withLock { bytes in
        if replacing { bytes.clear() }
        for record in records { bytes.writeImmutableBuffer(record.xdr) }
      }
      return fault == .none
    }
  }

  enum Change: CaseIterable {
    case mkdir, link, remove, rename, setxattr, removexattr
  }

  private let store = Store()
  private let tree = MemoryTree()
  private let file: MemoryTree.Object
  private let client: TestClient

  init() throws {
    tree.change(try tree.root()) { $0.mode = 0o777 }
    file = tree.add("old")
    tree.change(file) {
      $0.uid = 1000
      $0.mode = 0o666
      $0.extended = [Array("old".utf8): []]
    }
    client = try TestClient(TestServer(tree: tree, intents: store))
  }

  private func nextLeader() -> TestServer { TestServer(instance: 2, tree: tree, intents: store) }

  private func request(_ change: Change, by client: TestClient, name: String = "new") -> ByteBuffer
  {
    let (old, new) = (Array("old".utf8), Array(name.utf8))
    let root = PUTFH4args(object: MemoryTree.rootObject.handle)
    return client.request(cachethis: true) {
      $0.append(PUTFH.self, change == .rename ? root : PUTFH4args(object: file.handle))
      $0.append(SAVEFH.self, Void4())
      if change != .setxattr, change != .removexattr { $0.append(PUTFH.self, root) }
      switch change {
      case .mkdir:
        $0.append(CREATE.self, CREATE4args(objtype: .dir, objname: new, createattrs: Fattr4()))
      case .link: $0.append(LINK.self, LINK4args(newname: new))
      case .remove: $0.append(REMOVE.self, REMOVE4args(target: name == "new" ? old : new))
      case .rename: $0.append(RENAME.self, RENAME4args(oldname: old, newname: new))
      case .setxattr:
        $0.append(
          SETXATTR.self, SETXATTR4args(option: .SETXATTR4_CREATE, key: new, value: ByteBuffer()))
      case .removexattr: $0.append(REMOVEXATTR.self, REMOVEXATTR4args(name: old))
      }
      $0.append(GETFH.self, Void4())
    }
  }

  private func send(_ request: ByteBuffer, to server: TestServer, uid: UInt32 = 1000) throws
    -> Nfsstat4
  {
    var caller = client.caller
    caller.principal = sys(uid)
    let reply = server.reply(request, caller: caller, connection: client.connection)
    return try CompoundResults(try #require(reply)).status
  }

  @Test("the retry of a Kerberos user's change is answered only for that principal and flavor")
  func kerberos() throws {
    let call = request(.mkdir, by: client)
    func send(_ name: String, _ service: RpcGssSvc, to server: TestServer) throws -> Nfsstat4 {
      var caller = client.caller
      caller.principal = .kerberos(KerberosPrincipal(name: Array(name.utf8), service: service))
      let reply = server.reply(call, caller: caller, connection: client.connection)
      return try CompoundResults(try #require(reply)).status
    }
    #expect(try send("a@R", .RPC_GSS_SVC_PRIVACY, to: client.server) == .NFS4_OK)
    let next = nextLeader()
    #expect(try send("b@R", .RPC_GSS_SVC_PRIVACY, to: next) == .NFS4ERR_BADSESSION)
    #expect(try send("a@R", .RPC_GSS_SVC_NONE, to: next) == .NFS4ERR_BADSESSION)
    #expect(try send("a@R", .RPC_GSS_SVC_PRIVACY, to: next) == .NFS4_OK)
  }

  @Test(
    "a retry of a change that was made succeeds, and a new call fails", arguments: Change.allCases)
  func made(change: Change) throws {
    let call = request(change, by: client)
    #expect(try send(call, to: client.server) == .NFS4_OK)
    let next = nextLeader()
    #expect(try send(call, to: next) == .NFS4_OK)
    #expect(try send(call, to: next, uid: 1001) == .NFS4ERR_BADSESSION)
    #expect(try send(request(change, by: client), to: next) == .NFS4ERR_BADSESSION)
    let status = try send(request(change, by: try TestClient(next)), to: next)
    #expect([.NFS4ERR_EXIST, .NFS4ERR_NOENT, .NFS4ERR_NOXATTR, .NFS4ERR_STALE].contains(status))
  }

  @Test(
    "a change whose intent alone was stored runs in the new session", arguments: Change.allCases)
  func notMade(change: Change) throws {
    store.fault.withLock { $0 = .failsAfterWrite }
    let call = request(change, by: client)
    #expect(try send(call, to: client.server) == .NFS4ERR_DELAY)
    store.fault.withLock { $0 = .none }
    let next = nextLeader()
    #expect(try send(call, to: next) == .NFS4ERR_BADSESSION)
    #expect(try send(request(change, by: try TestClient(next)), to: next) == .NFS4_OK)
  }

  @Test("only the client that made a lock directory gets success", arguments: [true, false])
  func lockDirectory(hasIntent: Bool) throws {
    let other = try TestClient(client.server, "other")
    let (loser, winner) = (request(.mkdir, by: other), request(.mkdir, by: client))
    if hasIntent {
      store.fault.withLock { $0 = .failsAfterWrite }
      #expect(try send(loser, to: client.server) == .NFS4ERR_DELAY)
      store.fault.withLock { $0 = .none }
    }
    #expect(try send(winner, to: client.server) == .NFS4_OK)
    if !hasIntent { #expect(try send(loser, to: client.server) == .NFS4ERR_EXIST) }
    let next = nextLeader()
    #expect(try send(loser, to: next) == .NFS4ERR_BADSESSION)
    #expect(try send(winner, to: next) == .NFS4_OK)
  }

  @Test("a change of a busy name is polled only while it has no reply", arguments: [true, false])
  func busyName(mayWait: Bool) throws {
    let server = client.server
    let other = try TestClient(server, "other")
    var work = try #require(server.begin(request(.mkdir, by: other), other))
    let late = ChangesTests.Late { _ = server.operations.advance(&work, mayWait: mayWait) }
    store.interlude.withLock { $0 = late }
    #expect(try send(request(.mkdir, by: client), to: server) == .NFS4_OK)
    #expect(work.isSettling == mayWait && work.isDone != mayWait)
  }

  @Test("a change is remembered after another client has undone it, also by a later leader")
  func undone() throws {
    let call = request(.link, by: client, name: "link")
    #expect(try send(call, to: client.server) == .NFS4_OK)
    let other = try TestClient(client.server, "other")
    #expect(try send(request(.remove, by: other, name: "link"), to: client.server) == .NFS4_OK)
    let second = nextLeader()
    #expect(try send(request(.mkdir, by: try TestClient(second)), to: second) == .NFS4_OK)
    #expect(try send(call, to: nextLeader()) == .NFS4_OK)
  }

  @Test("an exclusive create succeeds again even if its verifier was not stored")
  func exclusiveCreate() throws {
    func create(_ client: TestClient, verifier: Verifier4) -> Nfsstat4 {
      status {
        try client.create("new", .exclusive41(Creatverfattr(verf: verifier, attrs: Fattr4())))
      }
    }
    #expect(create(client, verifier: 7) == .NFS4_OK)
    let made = try tree.lookup(Array("new".utf8), in: tree.root(), for: client.caller)
    tree.change(made) { $0.verifier = nil }
    let again = try TestClient(nextLeader())
    #expect(create(again, verifier: 8) == .NFS4ERR_EXIST)
    #expect(create(again, verifier: 7) == .NFS4_OK)
  }

  @Test("no change is made while intents cannot be stored")
  func unstored() throws {
    store.fault.withLock { $0 = .failsBeforeWrite }
    #expect(try send(request(.mkdir, by: client), to: client.server) == .NFS4ERR_DELAY)
    store.fault.withLock { $0 = .none }
    #expect(try send(request(.mkdir, by: client), to: client.server) == .NFS4_OK)
  }

  @Test("the journal does not grow with the number of changes")
  func bounded() throws {
    for _ in 0..<2500 {
      for change in [Change.link, .remove] {
        try #require(
          try send(request(change, by: client, name: "link"), to: client.server) == .NFS4_OK)
      }
    }
    #expect(store.inheritedIntents.count < 4200)
  }
}
