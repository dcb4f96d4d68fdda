import Dispatch
import NIOCore
import Settings
import Support

/// Replaces a host name by its last address while the name service fails or hangs. The service's
/// files may be on a mount that waits for this peer.
package enum LastAddresses {
  /// Mounts wait for a lookup, but a shorter limit would exclude slow name servers.
  private static let lookups = TimedBlockingCalls(timeLimit: .seconds(2)) { _ in }

  /// Returns the endpoint itself, unless its name cannot be resolved and has a recorded address.
  package static func usable(_ endpoint: Endpoint) async -> Endpoint {
    guard let last = RuntimeDirectory.read("address-" + endpoint.host) else { return endpoint }
    let isResolved = await withCheckedContinuation { result in
      DispatchQueue.global().async {
        let address = lookups.run {
          try? SocketAddress.makeAddressResolvingHost(endpoint.host, port: 0)
        }
        result.resume(returning: address??.ipAddress != nil)
      }
    }
    if isResolved { return endpoint }
    return Endpoint(host: String(decoding: last, as: UTF8.self), port: endpoint.port)
  }

  /// Records the address of a socket that was connected or bound to an endpoint.
  package static func record(_ address: SocketAddress?, of endpoint: Endpoint) {
    guard endpoint.address == nil, let text = address?.ipAddress else { return }
    RuntimeDirectory.write(Array(text.utf8), to: "address-" + endpoint.host)
  }
}
