import Glibc
import NIOCore
import RPC

extension RPCConnection {
  /// The number of seconds without a TCP keepalive reply after which the connection is closed. This
  /// detects a host that is partitioned or has lost power, and does not affect a process that is
  /// only stopped or busy. It costs one packet a second on an idle connection.
  static let silenceSeconds: CInt = 4
  /// The timeout for unacknowledged data, which detects loss in the outgoing direction only. It is
  /// one second shorter than `silenceSeconds`, because the timer starts only with the next reply,
  /// and a busy peer sends a request every second.
  static let confirmationSeconds: Int64 = 3

  /// Closes this connection if the remote host stops responding.
  func closeWhenHostIsUnresponsive() {
    probeHost(failureLimit: Self.silenceSeconds - 1)
    resetUnlessConfirmed(within: .seconds(Self.confirmationSeconds))
  }

  /// Sends a TCP keepalive probe every second while the connection is idle.
  /// - Parameter failureLimit: the number of unacknowledged probes after which it is closed.
  func probeHost(failureLimit: CInt) {
    func set(_ level: NIOBSDSocket.OptionLevel, _ name: CInt, _ value: CInt) {
      let option = ChannelOptions.Types.SocketOption(
        level: level, name: NIOBSDSocket.Option(rawValue: name))
      channel.setOption(option, value: .init(value)).whenComplete { _ in }
    }
    set(.tcp, TCP_KEEPIDLE, 1)
    set(.tcp, TCP_KEEPINTVL, 1)
    set(.tcp, TCP_KEEPCNT, failureLimit)
    set(.socket, SO_KEEPALIVE, 1)
  }
}
