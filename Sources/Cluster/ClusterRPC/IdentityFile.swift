import Glibc
import NodeIdentity
import Support

/// The file `identity` in a peer's cache directory. Its first line identifies the machine and its
/// second lists the excluded members, and says whether the node has joined. The key, the
/// certificate and the CA follow in PEM format.
public struct IdentityFile: Sendable {
  /// Keeps a file that has lost its certificates from passing for that of a new node.
  private static let joinedMark = " joined"

  /// The machine that wrote the file, to detect a cache that was cloned with a disk image.
  public let machine: String
  /// The node's key. A peer with a site certificate does not use it.
  public let key: NodeKey
  /// The node's certificate and the pinned CA; nil until the node has joined.
  public var issued: (certificate: NodeCertificate, ca: NodeCertificate)?
  /// The members that the MDS last reported as excluded.
  public var excluded: Set<MemberID> = []

  /// Creates an identity with a new key.
  public init(machine: String) {
    self.machine = machine
    key = NodeKey()
  }

  /// Reads the file, or returns nil if there is none.
  /// - Throws: `CertificateError` if it is unreadable or corrupt.
  public init?(cacheDirectory: String) throws {
    fchmodat(AT_FDCWD, cacheDirectory + "/identity", 0o600, AT_SYMLINK_NOFOLLOW)
    guard let text = try PrivateFile.read(cacheDirectory + "/identity") else { return nil }
    let parts = text.split(separator: "\n", maxSplits: 2, omittingEmptySubsequences: false)
    guard parts.count == 3 else { throw CertificateError("the file 'identity' is incomplete") }
    let pem = String(parts[2])
    machine = String(parts[0])
    key = try NodeKey(pem: pem)
    let numbers = parts[1].split(separator: " ").compactMap { UInt64($0, radix: 16) }
    excluded = Set(numbers.map { MemberID($0) })
    guard pem != key.pem || parts[1].hasSuffix(Self.joinedMark) else { return }
    let list = try NodeCertificate.list(pem: pem)
    guard list.count == 2 else { throw CertificateError("the file 'identity' is incomplete") }
    issued = (list[0], list[1])
  }

  /// Returns the pinned CA of a file that is unusable otherwise, if that part is intact.
  public static func salvageCA(cacheDirectory: String) -> NodeCertificate? {
    let start = "-----BEGIN CERTIFICATE-----"
    guard
      let last = (try? PrivateFile.read(cacheDirectory + "/identity"))?.split(separator: start)
        .last,
      let ca = try? NodeCertificate.list(pem: start + last).first, ca.isIssued(by: ca)
    else { return nil }
    return ca
  }

  /// Replaces the file atomically. It blocks.
  /// - Throws: `CertificateError`.
  public func write(cacheDirectory: String) throws {
    let members = excluded.sorted().map(\.description).joined(separator: " ")
    let mark = issued == nil ? "" : Self.joinedMark
    let certificates = issued.map { $0.certificate.pem + $0.ca.pem } ?? ""
    try PrivateFile.write(
      "\(machine)\n\(members)\(mark)\n\(key.pem)\(certificates)", to: cacheDirectory + "/identity")
  }

  /// Makes `credentials` use the certificate, if there is one.
  /// - Throws: `CertificateError` if the key, the certificate and the CA do not belong together.
  public func install(in credentials: NodeCredentials) throws {
    guard let issued else { return }
    try credentials.install(key: key, chain: [issued.certificate], roots: [issued.ca])
  }
}
