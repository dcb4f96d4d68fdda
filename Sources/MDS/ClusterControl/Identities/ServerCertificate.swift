import Exports
import Glibc
import Logging
import NIOCore
import NodeIdentity
import RPC
import Settings
import Support
import Synchronization
import Telemetry

/// Keeps the MDS's own certificate current. Unless the site supplies one, the MDS issues it to
/// itself for the names and addresses under which clients can mount it.
package final class ServerCertificate: Sendable {
  static let documentName = "ca.pem"
  /// The maximum number of interface addresses in the certificate, which every handshake carries.
  private static let interfaceLimit = 128
  /// How often the interfaces are listed. Clients refuse a new address for at most this long.
  private static let checkInterval = Duration.seconds(3)

  private struct Contents: Equatable {
    var addresses: Set<HostAddress>
    var hostNames: Set<String>
    var lifetime: Duration
  }

  package let credentials: NodeCredentials
  /// The cluster's CA; nil if the site has its own.
  package let authority: CertificateAuthority?
  package let memberID: MemberID
  /// The MDS's private key. It is not saved, because other hosts trust the CA and not this key.
  private let key = NodeKey()
  private let started: MetadataServerSettings
  private let live: LiveSettings
  private let logger: Logger
  private let issued = Mutex<Contents?>(nil)
  private let lastCheck = Mutex(ContinuousClock.now)

  /// - Parameter memberID: the server's ID, unless a site certificate names another.
  /// - Throws: `CertificateError` if the CA or the site's files are unusable.
  package init(
    settings: MetadataServerSettings, live: LiveSettings, memberID: MemberID, store: any StateStore,
    problems: ProblemTracker, logger: Logger
  ) throws {
    let credentials = NodeCredentials(problems: problems, logger: logger)
    try credentials.load(settings.tls.files, role: .mds)
    live.onReload(of: ["tls"]) { next, _ in try credentials.load(next.tls.files, role: .mds) }
    self.credentials = credentials
    let authority = try settings.tls.hasSiteCertificate ? nil : Self.loadAuthority(from: store)
    if let authority, store.isShared {
      Self.copy(authority, to: settings.stateDirectory, logger: logger)
    }
    self.authority = authority
    self.memberID = credentials.local?.id ?? memberID
    started = settings
    self.live = live
    self.logger = logger
    try renewIfNeeded()
  }

  /// Loads the cluster's CA, or creates it on the first start.
  private static func loadAuthority(from store: any StateStore) throws -> CertificateAuthority {
    let source = "\(documentName) in \(store.location)"
    if let bytes = try store.read(documentName) {
      return try CertificateAuthority(pem: String(decoding: bytes, as: UTF8.self), source: source)
    }
    guard try store.read(NodeAuthority.documentName) == nil else {
      throw CertificateError(
        "\(source) is missing, and the nodes that have joined accept no other CA;"
          + " restore it, or remove identities.json too to start with a new CA")
    }
    let authority = try CertificateAuthority()
    try store.replace(documentName, with: Array(authority.pem.utf8))
    return authority
  }

  /// Copies a shared CA to this host, where `p2pnfs tls` and `p2pnfs doctor` read it. Another CA
  /// in that place is set aside, because the file may be the only copy of its key.
  private static func copy(_ ca: CertificateAuthority, to directory: String, logger: Logger) {
    let path = directory + "/" + documentName
    for end in ["", ".old"] { fchmodat(AT_FDCWD, path + end, 0o600, AT_SYMLINK_NOFOLLOW) }
    do {
      let previous = try PrivateFile.read(path)
      guard previous != ca.pem else { return }
      if let previous {
        try PrivateFile.write(previous, to: path + ".old")
        logger.warning("state_dir held another CA than etcd; it was moved to ca.pem.old")
      }
      try PrivateFile.write(ca.pem, to: path)
    } catch {
      logger.error(
        "cannot copy the CA to state_dir, where 'p2pnfs tls' reads it; check the disk",
        metadata: ["error": "\(error)"])
    }
  }

  /// Renews the certificate if necessary. Call it once a second.
  package func tick() {
    defer { credentials.tick() }
    guard ContinuousClock.now - lastCheck.withLock({ $0 }) >= Self.checkInterval else { return }
    lastCheck.withLock { $0 = ContinuousClock.now }
    do {
      try renewIfNeeded()
    } catch {
      logger.error(
        "cannot renew the server's certificate; will retry", metadata: ["error": "\(error)"])
    }
  }

  private func renewIfNeeded() throws {
    guard let authority else { return }
    let wanted = wantedContents()
    guard wanted != issued.withLock({ $0 }) || credentials.certificate?.needsRenewal == true else {
      return
    }
    let certificate = try authority.issue(
      SigningRequest(key), role: .mds, name: "mds", id: memberID,
      addresses: Array(wanted.addresses), hostNames: wanted.hostNames.sorted(),
      lifetime: wanted.lifetime)
    try credentials.install(key: key, chain: [certificate], roots: [authority.certificate])
    issued.withLock { $0 = wanted }
  }

  private func wantedContents() -> Contents {
    let tls = live.settings.tls
    let host = localHostName
    let names = tls.names + [started.listen.host, host, String(host.prefix { $0 != "." })]
    var addresses = names.compactMap { IPAddress($0)?.host }
    if let advertised = started.advertise { addresses.append(advertised.address.host) }
    if started.listen.isEverywhere || started.listen.address == nil {
      addresses += interfaceAddresses
    }
    let hostNames = names.filter { IPAddress($0) == nil && MemberIdentity.isValidName($0) }
    return Contents(
      addresses: Set(addresses.filter(\.isUnicast)), hostNames: Set(hostNames + ["localhost"]),
      lifetime: tls.lifetime)
  }

  /// The host's addresses. If they cannot be listed for lack of descriptors, the previous ones
  /// stay.
  private var interfaceAddresses: [HostAddress] {
    guard let devices = try? System.enumerateDevices() else {
      return credentials.local?.addresses ?? []
    }
    let addresses = devices.compactMap { $0.address?.hostAddress }.filter { $0.scope != .linkIPv6 }
    return Array(addresses.prefix(Self.interfaceLimit))
  }
}
