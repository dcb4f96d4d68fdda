import Exports
import Foundation
import Logging
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import RPC
import Support
import Synchronization
import Telemetry
import XDR

@testable import FilerClients

/// A ``ScriptedNFSv4Server`` on loopback, as a filer.
final class ScriptedNFSv4Filer: ScriptedFiler, @unchecked Sendable {
  /// Holds the documents of the MDS in memory.
  final class Store: StateStore {
    let location = "memory"
    let isShared = false
    let isFull = Atomic(false)
    let documents = Mutex<[String: [UInt8]]>([:])

    func read(_ name: String) -> [UInt8]? { documents.withLock { $0[name] } }
    func replace(_ name: String, with bytes: [UInt8]) throws(StateStoreError) {
      guard !isFull.load(ordering: .relaxed) else { throw StateStoreError("no space") }
      documents.withLock { $0[name] = bytes }
    }
    func append(_ bytes: [UInt8], to name: String) throws(StateStoreError) {
      guard !isFull.load(ordering: .relaxed) else { throw StateStoreError("no space") }
      documents.withLock { $0[name]? += bytes }
    }
    func remove(_ name: String) { documents.withLock { $0[name] = nil } }
  }

  let problems = ProblemTracker(logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
  let store = Store()
  private let condition = NSCondition()
  private var server = ScriptedNFSv4Server()
  private var connections: [ConnectionID: RPCConnection] = [:]
  var port = 0
  /// How long each reply is held back, as on a long link.
  let delayMilliseconds = Atomic<Int64>(0)

  func client(
    _ name: String = "mds", path: String = "/a/b/c", readTimeout: Duration = .seconds(120)
  ) throws(StorageError) -> NFSv4Client {
    try NFSv4Client(
      FilerOptions(
        address: FilerAddress(host: "127.0.0.1", path: path, port: port), clientName: name,
        store: store, documentSuffix: name, group: MultiThreadedEventLoopGroup.singleton,
        readTimeout: readTimeout, problems: problems), timeout: .seconds(120))
  }

  /// Reads or changes the server.
  @discardableResult
  func with<Value>(_ body: (inout ScriptedNFSv4Server) -> Value) -> Value {
    condition.withLock { body(&server) }
  }

  func withTree<Value>(_ body: (inout ScriptedTree) throws -> Value) rethrows -> Value {
    try condition.withLock { try body(&server.tree) }
  }

  func setCutOff(_ isCutOff: Bool) { with { $0.isCutOff = isCutOff } }

  /// Returns whether calls make something true within two minutes.
  func reaches(_ isReached: (ScriptedNFSv4Server) -> Bool) -> Bool {
    condition.withLock {
      let deadline = Date(timeIntervalSinceNow: 120)
      while !isReached(server), condition.wait(until: deadline) {}
      return isReached(server)
    }
  }

  /// Forgets all clients. With a grace period, those that had state may reclaim it.
  func restart(hasGrace: Bool = true) {
    condition.withLock {
      server.restart(hasGrace: hasGrace)
      for connection in connections.values { connection.close() }
    }
  }

  /// Sends a callback to the holder of a delegation, and waits for the reply.
  func callBack<Op: NfsCbOperation>(_: Op.Type, _ arguments: (Stateid4) -> Op.Arguments) throws {
    let found = condition.withLock { () -> (RPCConnection, ScriptedNFSv4Server.Callback)? in
      guard let (other, state) = server.states.first(where: \.value.isDelegation),
        let callback = server.callback(
          Op.self, arguments(Stateid4(seqid: 1, other: other)), to: state.client),
        let connection = connections[callback.connection]
      else { return nil }
      return (connection, callback)
    }
    guard let (connection, callback) = found else { throw RPCCallError.closed }
    defer { with { $0.answered(callback) } }
    _ = try callback.send(on: connection).wait()
  }

  func opened(_ connection: RPCConnection) {
    condition.withLock { connections[connection.id] = connection }
  }

  func closed(_ connection: RPCConnection) {
    condition.withLock {
      connections[connection.id] = nil
      server.closed(connection.id)
    }
  }

  func received(_ call: RPCCall, on connection: RPCConnection) {
    if let user = try? AuthsysParms(xdr: call.cred.body), user.uid == with({ $0.rejectedUser }) {
      return connection.reply(to: call, .authError(.AUTH_BADCRED))
    }
    let reply = condition.withLock {
      defer { condition.broadcast() }
      server.tree.user = (try? AuthsysParms(xdr: call.cred.body)) ?? server.tree.user
      return server.reply(to: call.arguments, on: connection.id)
    }
    if reply == nil { connection.close() }
    let send: @Sendable () -> Void = { [xid = call.xid] in
      connection.reply(xid: xid, .success, results: reply.map { [$0] } ?? [])
    }
    let delay = delayMilliseconds.load(ordering: .relaxed)
    guard delay > 0 else { return send() }
    connection.eventLoop.scheduleTask(in: .milliseconds(delay), send)
  }
}
