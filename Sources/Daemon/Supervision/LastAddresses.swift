import Dispatch
import Glibc
import NIOCore
import Settings
import Support

/// Replaces a host name by its last address while the name service fails or hangs. The service's
/// files may be on a mount that waits for this peer.
package enum LastAddresses {
  /// Mounts wait for a lookup, but a shorter limit would exclude slow name servers.
  private static let lookups = TimedBlockingCalls(timeLimit: .seconds(2)) { _ in }

  /// Returns at least one endpoint, starting with the last address if the name still has it. They
  /// are numeric, because a second lookup could hang, unless the name has no recorded address.
  package static func usable(_ endpoint: Endpoint) async -> [Endpoint] {
    guard let bytes = RuntimeDirectory.read("address-" + endpoint.host) else { return [endpoint] }
    let last = String(decoding: bytes, as: UTF8.self)
    let hosts = await resolve(endpoint.host)
    let first = hosts.isEmpty || hosts.contains(last) ? [last] : []
    return (first + hosts.filter { $0 != last }).map { Endpoint(host: $0, port: endpoint.port) }
  }

  /// Returns the endpoint on which to listen, and records its address.
  package static func local(_ endpoint: Endpoint) async -> Endpoint {
    guard endpoint.address == nil, RuntimeDirectory.path != nil else { return endpoint }
    let name = "address-" + endpoint.host
    let found = await resolve(endpoint.host).first.map { Array($0.utf8) }
    guard let host = found ?? RuntimeDirectory.read(name) else { return endpoint }
    RuntimeDirectory.write(host, to: name)
    return Endpoint(host: String(decoding: host, as: UTF8.self), port: endpoint.port)
  }

  /// Returns nothing if the name service fails or hangs.
  private static func resolve(_ name: String) async -> [String] {
    await withCheckedContinuation { result in
      DispatchQueue.global().async { result.resume(returning: lookups.run { lookUp(name) } ?? []) }
    }
  }

  private static func lookUp(_ name: String) -> [String] {
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    guard getaddrinfo(name, nil, &hints, &list) == 0, let list else { return [] }
    defer { freeaddrinfo(list) }
    return sequence(first: list.pointee) { $0.ai_next?.pointee }.compactMap { entry in
      var text = [CChar](repeating: 0, count: 64)
      guard getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, 64, nil, 0, NI_NUMERICHOST) == 0
      else { return nil }
      return String(validating: text.prefix { $0 != 0 }, as: UTF8.self)
    }
  }

  /// Records the address of a socket that was connected to an endpoint.
  package static func record(_ address: SocketAddress?, of endpoint: Endpoint) {
    guard endpoint.address == nil, let text = address?.ipAddress else { return }
    RuntimeDirectory.write(Array(text.utf8), to: "address-" + endpoint.host)
  }
}
