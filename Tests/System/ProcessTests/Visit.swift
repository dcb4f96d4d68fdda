import Glibc
import Lab
import NFSv4
import NIOCore
import RawNFS
import Synchronization

/// The steps of a client's access to a file, in order.
enum Step: String, CaseIterable, Sendable {
  case open, layout, read
  /// An OPEN for writing, which recalls the state that other clients hold.
  case recall
  case write, close
}

/// The point between a step's request and its reply at which a fault is injected.
final class Moment: Sendable {
  let step: Step
  private let isReached = Flag()
  private let isOver = Flag()
  private let closesClient: Bool

  /// - Parameter closesClient: whether the client disappears at that point and a new one continues.
  init(_ step: Step, closesClient: Bool) {
    self.step = step
    self.closesClient = closesClient
  }

  var hasCome: Bool { isReached.isSet }
  /// Lets the client continue.
  func end() { isOver.set() }

  /// Called on the client's thread after the request was sent. Blocks until `end` is called.
  /// - Returns: whether the client must disappear.
  fileprivate func pass() -> Bool {
    isReached.set()
    while !isOver.isSet { usleep(1_000) }
    return closesClient
  }
}

/// A client that reads or writes the start of one file, through a peer if possible. It recovers
/// from any failure with new connections, sessions and opens. The file contains its version number,
/// repeated. Not thread-safe.
final class Visit {
  private let cluster: Cluster
  private let file: String
  private var owner: String
  private var moment: Moment?
  private var atMDS: RawClient?
  private var atPeer: (client: RawClient, file: RawClient.File)?

  init(_ cluster: Cluster, file: String, owner: String, moment: Moment? = nil) {
    self.cluster = cluster
    self.file = file
    self.owner = owner
    self.moment = moment
  }

  /// If the fault is planned for this step, triggers it after the next request on the connection is
  /// sent.
  private func begin(_ step: Step, _ client: RawClient) {
    guard let moment, moment.step == step else { return }
    client.connection.onSent = { [self] in
      self.moment = nil
      client.connection.onSent = nil
      guard moment.pass() else { return }
      owner += "'"
      for connection in [atMDS?.connection, atPeer?.client.connection] { connection?.break() }
    }
  }

  private func connected() throws -> RawClient {
    if let atMDS { return atMDS }
    let client = try RawClient(to: cluster.mdsNode.address, owner: owner, seconds: 3)
    atMDS = client
    return client
  }

  /// Handles an error. NFS4ERR_DELAY and NFS4ERR_GRACE are transient, so the session is kept.
  private func failed(_ error: any Error) {
    switch error {
    case CompoundError.status(.NFS4ERR_DELAY, _), CompoundError.status(.NFS4ERR_GRACE, _): break
    default: atMDS = nil
    }
    usleep(20_000)
  }

  /// Reads once.
  /// - Returns: the version and whether a peer served it, or nil if the caller must retry.
  /// - Throws: if the data mixes several versions.
  func read() throws -> (version: UInt8, isAtPeer: Bool)? {
    let bytes: [UInt8]
    let isAtPeer: Bool
    do {
      if atPeer == nil {
        let client = try connected()
        begin(.open, client)
        let opened = try client.open(file)
        begin(.layout, client)
        if let routed = try client.layout(of: opened)?.file {
          let peer = try RawClient(to: cluster.peerNode.address, owner: owner, seconds: 3)
          atPeer = (peer, routed)
        } else {
          let bytes = try client.read(opened.handle, opened.stateid)
          return (try version(bytes), false)
        }
      }
      guard let atPeer else { return nil }
      begin(.read, atPeer.client)
      bytes = try atPeer.client.read(atPeer.file.handle, atPeer.file.stateid)
      isAtPeer = true
    } catch let error as WrongBytes {
      throw error
    } catch {
      // Like a real client, fall back to the MDS and request a new layout.
      if atPeer == nil { failed(error) }
      atPeer = nil
      return nil
    }
    return (try version(bytes), isAtPeer)
  }

  private struct WrongBytes: Error {
    let bytes: [UInt8]
  }

  private func version(_ bytes: [UInt8]) throws -> UInt8 {
    guard let version = bytes.first, bytes.count == 64, bytes.allSatisfy({ $0 == version }) else {
      throw WrongBytes(bytes: bytes)
    }
    return version
  }

  /// Writes a version, retrying until the write is acknowledged and the file is closed.
  /// - Throws: if that takes longer than `limit`.
  func write(_ version: UInt8, within limit: Duration) throws {
    let end = ContinuousClock.now + limit
    while true {
      do {
        let client = try connected()
        begin(.recall, client)
        let opened = try client.open(file, access: OPEN4.SHARE_ACCESS_WRITE)
        begin(.write, client)
        try client.write(opened, [UInt8](repeating: version, count: 64))
        begin(.close, client)
        return try client.close(opened)
      } catch {
        guard ContinuousClock.now < end else {
          throw LabError("\(file) is not written within \(limit): \(error)")
        }
        failed(error)
      }
    }
  }
}
