import NIOCore
import Synchronization

/// Limits the number of connections by evicting old ones. At the limit, a new connection replaces
/// the one that has been idle longest or, if none is idle, the one that has been stalled longest.
///
/// A liveness probe sends its request right after connecting, so it gets a response however many
/// other connections are open.
final class ConnectionLimiter: Sendable {
  private struct Connection {
    let channel: any Channel
    var isIdle: Bool
    /// The logical time of the last activity, which determines the eviction order.
    var since: UInt64
  }

  private struct Table {
    var turn: UInt64 = 0
    var all: [ObjectIdentifier: Connection] = [:]
  }

  private let limit: Int
  private let connections = Mutex(Table())

  /// - Parameter limit: the maximum number of concurrent connections.
  init(limit: Int) { self.limit = limit }

  /// Registers a new connection, and closes another one if the limit has been reached.
  func enter(_ channel: any Channel) {
    let leaving = connections.withLock { connections -> (any Channel)? in
      var leaving: (any Channel)?
      if connections.all.count >= limit {
        let first = connections.all.min {
          ($0.value.isIdle ? 0 : 1, $0.value.since) < ($1.value.isIdle ? 0 : 1, $1.value.since)
        }
        leaving = first.flatMap { connections.all.removeValue(forKey: $0.key)?.channel }
      }
      connections.turn += 1
      connections.all[ObjectIdentifier(channel)] = Connection(
        channel: channel, isIdle: true, since: connections.turn)
      return leaving
    }
    leaving?.close(promise: nil)
  }

  /// Records activity: a request started to arrive or a response was sent.
  /// - Parameter isIdle: whether the connection now has no pending request.
  func record(_ channel: any Channel, isIdle: Bool) {
    connections.withLock { connections in
      connections.turn += 1
      connections.all[ObjectIdentifier(channel)]?.isIdle = isIdle
      connections.all[ObjectIdentifier(channel)]?.since = connections.turn
    }
  }

  /// Unregisters a closed connection.
  func leave(_ channel: any Channel) {
    connections.withLock { $0.all[ObjectIdentifier(channel)] = nil }
  }
}
