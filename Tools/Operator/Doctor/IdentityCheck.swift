import ClusterRPC
import ClusterWire
import FoundationEssentials
import Logging
import NIOPosix
import NodeIdentity
import RPC
import Settings
import Support

/// Finds the certificate with which the network tests act for a node. It writes no files.
struct IdentityCheck {
  /// The credentials that a member needs to test its connections to other members.
  struct Access {
    let prober: Prober
    let gossipKeys: [[UInt8]]
  }

  private let credentials = NodeCredentials()
  private let certificateFile: String?
  private let keyFile: String?
  private let keys: [[UInt8]]
  private let group = MultiThreadedEventLoopGroup.singleton

  /// Reads the node's keys and its certificate, if it has one.
  /// - Throws: `ConfigurationError`, `CertificateError`.
  init(values: [String: String]) throws {
    certificateFile = values["tls.cert_file"]
    if let ca = values["tls.ca_file"], let certificate = values["tls.cert_file"],
      let key = values["tls.key_file"]
    {
      keyFile = nil
      keys = []
      try credentials.load(
        CertificateFiles(site: .init(ca: ca, certificate: certificate, key: key)))
      return
    }
    let keyFile = values["gossip.key_file"]
    self.keyFile = keyFile
    keys = try keyFile.map { try KeyFile.load(file: $0).keys } ?? []
    if let cache = values["cache.path"] {
      try IdentityFile(cacheDirectory: cache)?.install(in: credentials)
    } else if let state = values["state_dir"],
      let authority = try CertificateAuthority(directory: state)
    {
      // The MDS keeps its own key only in memory.
      let key = NodeKey()
      let certificate = try authority.issue(
        SigningRequest(key), role: .mds, name: "doctor", id: MemberID(keyDigest: key.digest),
        lifetime: .seconds(300))
      try credentials.install(key: key, chain: [certificate], roots: [authority.certificate])
    }
  }

  /// A finding if the site's certificate for this node has expired. The daemon itself replaces a
  /// certificate of the cluster's own CA.
  var expiredCertificate: Finding? {
    guard let certificateFile, let certificate = credentials.certificate, certificate.isExpired
    else { return nil }
    let date = Date(timeIntervalSince1970: Double(certificate.expiresAt))
    return Finding(
      .bad, "this node's certificate \(certificateFile) expired on \(date)",
      remedy: "replace that file (tls.cert_file) and reload the daemon; if that date has not "
        + "passed yet, correct this machine's clock")
  }

  /// Checks the key and the certificate at the MDS, and fetches the gossip keys. A node without a
  /// valid certificate joins under a temporary identity.
  /// - Returns: no access if the MDS does not accept this node.
  /// - Throws: the reason why the MDS cannot be reached.
  func authenticate(
    at mds: HostPort
  ) async throws(ConnectionFault) -> (findings: [Finding], access: Access?) {
    // Probe without TLS first. On a path that drops large packets, the TLS handshake would stall
    // without revealing the cause.
    try await Prober(group: group).ping(mds)
    let server = "the metadata server \(mds)"
    var findings: [Finding] = []
    var credentials = self.credentials
    do {
      if let keyFile {
        let client = JoinClient(host: mds.host, port: mds.port, keys: keys, group: group)
        _ = try await client.discoverCA()
        findings.append(Finding(.good, "\(server) accepts the key in \(keyFile)"))
        if credentials.certificate?.isExpired ?? true {
          let name = "doctor-" + String(UInt32.random(in: 0 ... .max), radix: 16)
          credentials = try await client.join(name: name, isTemporary: true)
        }
      }
    } catch JoinRefusal1.wrongKey {
      let finding = Finding(
        .bad, "\(server) does not accept the key in \(keyFile ?? "")",
        remedy: "copy the file that gossip.key_file names on the metadata server to this node "
          + "and reload the peer, or reload the server if its file has changed")
      return ([finding], nil)
    } catch let refusal as JoinRefusal1 {
      return (findings + [Finding(.bad, "this node cannot join \(server): \(refusal)")], nil)
    } catch {
      throw ConnectionFault(error)
    }
    do {
      return (findings, try await access(with: credentials, at: mds))
    } catch {
      let fault = ConnectionFault(error)
      guard [.untrusted, .notMember, .wrongKey].contains(fault) else { throw fault }
      if let failure = error as? HandshakeFailure, failure.cause == .expired {
        let finding = Finding(
          .bad, "TLS with \(server) fails: \(failure.description)",
          remedy: "compare the clocks of both machines; if they are right, replace that "
            + "certificate and reload the daemon that uses it")
        return (findings + [finding], nil)
      }
      let reason = (error as? HandshakeFailure)?.description ?? "this node's certificate is refused"
      let finding = Finding(
        .bad, "TLS with \(server) fails: \(reason)",
        remedy: fault == .untrusted
          ? "check the clocks and the CA; if the MDS was rebuilt, follow 'p2pnfs status' there"
          : "see the server's log for the cause, and p2pnfs peers identities for revoked nodes")
      return (findings + [finding], nil)
    }
  }

  private func access(with credentials: NodeCredentials, at mds: HostPort) async throws -> Access {
    guard let local = credentials.local else { throw ConnectionFault.untrusted }
    let connection = try await RPCConnector.connect(
      to: .mds, host: mds.host, port: mds.port, security: credentials, group: group,
      timeout: .seconds(5), logger: Logger(label: "doctor") { _ in SwiftLogNoOpLogHandler() })
    defer { connection.close() }
    let tokens = JoinKeys(keys).codes(.token, local.keyDigest)
    let trust = try await JoinClient.trust(TRUST1args(tokens: tokens), on: connection)
    return Access(
      prober: Prober(
        security: credentials, gossipKeys: trust.gossipKeys, id: local.id, group: group),
      gossipKeys: trust.gossipKeys)
  }
}
