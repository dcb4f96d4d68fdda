import Glibc
import NIOCore
import RPC
import Support
import Synchronization

/// Has the `Supervisor` keep listening sockets open while this process is restarted.
///
/// The kernel then queues a client's new connection. If it were refused, Linux would wait for three
/// seconds or more before it tried again.
package final class SocketKeeper: Sendable {
  /// The environment variable that holds file descriptors: the channel to the supervisor, followed
  /// by the listening sockets of the previous process.
  static let variable = "P2PNFSD_SOCKETS"

  private struct State {
    /// The sockets of the previous process, until they are taken.
    var inherited: [SocketAddress: Int32] = [:]
    /// The addresses of the sockets that the supervisor has.
    var kept: Set<SocketAddress>
  }

  /// The Unix socket to the supervisor; nil if the process is not supervised.
  private let channel: Int32?
  private let state: Mutex<State>

  package init() {
    let text = getenv(Self.variable).map { String(cString: $0) } ?? ""
    let descriptors = text.split(separator: " ").compactMap { Int32($0) }
      .filter { $0 > STDERR_FILENO && fcntl($0, F_SETFD, FD_CLOEXEC) == 0 }
    channel = descriptors.first
    var inherited: [SocketAddress: Int32] = [:]
    for socket in descriptors.dropFirst() {
      if let address = MountSocket.address(of: socket) { inherited[address] = socket }
    }
    state = Mutex(State(inherited: inherited, kept: Set(inherited.keys)))
  }

  /// Whether the supervisor has a socket.
  package var isKept: Bool { state.withLock { !$0.kept.isEmpty } }

  /// The addresses of the previous process's sockets that have not been taken.
  package var inheritedAddresses: [HostAddress] {
    state.withLock { $0.inherited.keys.compactMap(\.hostAddress) }
  }

  /// Replaces the sockets that the supervisor has.
  package func keep(_ sockets: [Int32]) {
    let addresses = Set(sockets.compactMap(MountSocket.address))
    state.withLock { state in
      guard let channel, state.kept != addresses else { return }
      // A message without a socket makes the supervisor close those that it has.
      let messages: [Int32?] = [nil] + sockets
      if messages.allSatisfy({ DescriptorMessage.send([1], descriptor: $0, on: channel) }) {
        state.kept = addresses
      }
    }
  }

  /// Returns a socket that listens on an address: that of the previous process, or a new one. The
  /// caller must close it.
  /// - Throws: `IOError` if the address cannot be bound.
  package func socket(boundTo address: SocketAddress) async throws -> Int32 {
    let previous = state.withLock { state in
      state.inherited.keys.first { $0.isMountAddress == address.isMountAddress }
        .flatMap { key in state.inherited.removeValue(forKey: key).map { (key, $0) } }
    }
    if let (previousAddress, inherited) = previous {
      if previousAddress == address { return inherited }
      close(inherited)
      keep([])
      // Wait for the supervisor to close the old socket, whose address may conflict with the new
      // one.
      try await Task.sleep(for: .milliseconds(500))
    }
    return try MountSocket.listening(at: address)
  }
}
