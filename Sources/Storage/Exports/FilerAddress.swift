/// An exported directory of another NFS server.
public struct FilerAddress: Hashable, Sendable, CustomStringConvertible {
  /// A version of NFS.
  public enum Version: String, CaseIterable, Sendable {
    case v42 = "4.2"
    case v41 = "4.1"
    case v3 = "3"
  }

  /// The paths of the PEM files for RPC-with-TLS.
  public struct TLSFiles: Hashable, Sendable {
    /// The CAs that may issue the filer's certificate.
    public var ca: String
    /// The MDS's certificate and its key; nil unless the filer requires them.
    public var certificate: String?
    public var key: String?

    public init(ca: String, certificate: String?, key: String?) {
      self.ca = ca
      self.certificate = certificate
      self.key = key
    }
  }

  /// A name or an IP address. A name is resolved again when its address stops replying.
  public var host: String
  /// An absolute path.
  public var path: String
  /// Nil for the newest that works.
  public var version: Version?
  /// The port of NFS; nil for 2049, or with NFSv3 for what rpcbind reports. With NFSv3, MOUNT is
  /// looked for there too if the host has no rpcbind.
  public var port: Int?
  /// Nil for plain TCP.
  public var tls: TLSFiles?

  public init(host: String, path: String, version: Version? = nil, port: Int? = nil) {
    self.host = host
    self.path = path
    self.version = version
    self.port = port
  }

  /// The address as mount(8) takes it.
  public var description: String { (host.contains(":") ? "[\(host)]" : host) + ":" + path }
}
