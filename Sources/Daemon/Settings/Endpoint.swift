/// A host and port to listen on or connect to: `0.0.0.0:2049`, `[::]:2049`, `mds.example:2049`.
public struct Endpoint: Hashable, Sendable, CustomStringConvertible {
  /// An address without brackets, or a DNS name.
  public var host: String
  /// The port, 0...65535. For a listener, 0 selects a free port.
  public var port: Int

  /// Creates an endpoint without validating it.
  public init(host: String, port: Int) {
    self.host = host
    self.port = port
  }

  /// Parses `HOST:PORT` or `[IPV6]:PORT`. The port may be omitted if `defaultPort` is given.
  ///
  /// Returns nil for any other text, such as an IPv6 address with a port but no brackets, a port
  /// above 65535 or an invalid DNS name.
  public init?(_ text: String, defaultPort: Int? = nil) {
    if defaultPort != nil, let address = IPAddress(text) {
      self.init(host: "\(address)", port: defaultPort ?? 0)
      return
    }
    var host = text[...]
    var port = defaultPort
    if let colon = text.lastIndex(of: ":"), !text.hasSuffix("]") {
      let digits = text[text.index(after: colon)...]
      guard (1...5).contains(digits.utf8.count), digits.utf8.allSatisfy({ 48...57 ~= $0 }),
        let number = Int(digits), number <= 65535
      else { return nil }
      port = number
      host = text[..<colon]
    }
    guard let port else { return nil }
    if host.hasPrefix("["), host.hasSuffix("]") {
      let inner = String(host.dropFirst().dropLast())
      guard inner.contains(":"), let address = IPAddress(inner) else { return nil }
      self.init(host: "\(address)", port: port)
    } else if let address = IPAddress(String(host)), !host.contains(":") {
      self.init(host: "\(address)", port: port)
    } else if Self.isName(host) {
      self.init(host: String(host), port: port)
    } else {
      return nil
    }
  }

  /// The host as an address, or nil for a name.
  public var address: IPAddress? { IPAddress(host) }

  /// Whether the host is the wildcard address (`0.0.0.0` or `::`).
  public var isEverywhere: Bool { address?.number == 0 }

  /// The endpoint through which this machine reaches its own listener: the IPv4 loopback address
  /// in place of a wildcard.
  public var local: Endpoint { isEverywhere ? Endpoint(host: "127.0.0.1", port: port) : self }

  /// `HOST:PORT`, with brackets around an IPv6 address.
  public var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

  /// Whether `text` is a host name (RFC 1123 §2.1). Underscores are allowed because they are common
  /// in practice. A name that ends in a numeric label is treated as a mistyped address.
  private static func isName(_ text: Substring) -> Bool {
    guard (1...253).contains(text.utf8.count) else { return false }
    let labels = text.split(separator: ".", omittingEmptySubsequences: false)
    guard let last = labels.last, !last.utf8.allSatisfy({ 48...57 ~= $0 }) else { return false }
    return labels.allSatisfy { label in
      (1...63).contains(label.utf8.count) && label.first != "-" && label.last != "-"
        && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
    }
  }
}

/// An address that a peer advertises to clients through the MDS: `ADDRESS` or `ADDRESS:PORT`.
///
/// Host names are rejected because universal addresses (RFC 5665 §5.2.3) are numeric.
public struct AdvertisedAddress: Hashable, Sendable, CustomStringConvertible {
  /// The address clients connect to.
  public var address: IPAddress
  /// The port (1 to 65535), or nil for the port that the peer listens on.
  public var port: Int?

  /// Creates an advertised address without validating it.
  public init(address: IPAddress, port: Int? = nil) {
    self.address = address
    self.port = port
  }

  /// Parses `192.0.2.7`, `192.0.2.7:2049`, `2001:db8::7`, `[2001:db8::7]` or `[2001:db8::7]:2049`.
  /// Returns nil for any other text, for port 0 and for the wildcard address.
  public init?(_ text: String) {
    if let address = IPAddress(text) {
      self.init(address: address)
    } else if let endpoint = Endpoint(text), let address = endpoint.address, endpoint.port > 0 {
      self.init(address: address, port: endpoint.port)
    } else if let endpoint = Endpoint(text, defaultPort: 0), let address = endpoint.address,
      text.hasSuffix("]")
    {
      self.init(address: address)
    } else {
      return nil
    }
    guard address.number != 0 else { return nil }
  }

  /// The address in configuration syntax. An IPv6 address with a port is put in brackets.
  public var description: String {
    port.map { Endpoint(host: "\(address)", port: $0).description } ?? "\(address)"
  }
}
