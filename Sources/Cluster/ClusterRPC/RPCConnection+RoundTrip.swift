import Glibc
import NIOCore
import RPC

extension RPCConnection {
  /// Returns the shortest round trip that the kernel has measured in the last five minutes, which
  /// busy processes at either end do not lengthen; nil if it has none.
  public func shortestRoundTrip() async -> Duration? {
    guard let socket = channel as? any SocketOptionProvider else { return nil }
    let info: SIMD64<UInt32>? = try? await socket.unsafeGetSocketOption(
      level: SocketOptionLevel(IPPROTO_TCP), name: TCP_INFO
    ).get()
    // This is `tcpi_min_rtt`, which glibc's `struct tcp_info` lacks.
    return info.flatMap { $0[37] == .max ? nil : .microseconds($0[37]) }
  }
}
