import XDR

/// The places where a file system can be found (RFC 8881 §11.16).
///
///     struct fs_location4  { utf8str_cis server<>; pathname4 rootpath; };
///     struct fs_locations4 { pathname4 fs_root; fs_location4 locations<>; };
public struct FsLocations4: XDRCodable, Hashable, Sendable {
  /// One copy of the file system.
  public struct Location: Hashable, Sendable {
    /// The host names or IP addresses of its server.
    public var servers: [String]
    /// The components of the path of its root on that server.
    public var rootpath: [String]

    public init(servers: [String], rootpath: [String]) {
      self.servers = servers
      self.rootpath = rootpath
    }
  }

  /// The components of the path of the file system's root on the server that replies.
  public var fsRoot: [String]
  /// The locations, best first.
  public var locations: [Location]

  /// The maximum length of each list.
  static let countLimit = 512

  public init(fsRoot: [String], locations: [Location]) {
    self.fsRoot = fsRoot
    self.locations = locations
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    fsRoot = try Self.strings(from: &decoder)
    locations = try decoder.array(limit: Self.countLimit, elementBytes: 8) { d throws(XDRError) in
      Location(servers: try Self.strings(from: &d), rootpath: try Self.strings(from: &d))
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    Self.encode(fsRoot, to: &encoder)
    encoder.count(locations.count)
    for location in locations {
      Self.encode(location.servers, to: &encoder)
      Self.encode(location.rootpath, to: &encoder)
    }
  }

  private static func strings(from decoder: inout XDRDecoder) throws(XDRError) -> [String] {
    try decoder.array(limit: countLimit) { d throws(XDRError) in
      String(decoding: try d.bytes(limit: NFS4.nameLimitBytes), as: UTF8.self)
    }
  }

  private static func encode(_ strings: [String], to encoder: inout XDREncoder) {
    encoder.count(strings.count)
    for string in strings { encoder.opaque(string.utf8) }
  }
}
