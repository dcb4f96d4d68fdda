import Foundation
import NIOSSL
import RPC
import Support
import TestPKI
import TestSupport
import Testing

@testable import NodeIdentity

@Suite struct NodeIdentityTests {
  private let pki = TestPKI.shared

  /// Returns the name of the authenticated member, "client", or the cause of the refusal.
  private func verdict(
    _ remote: NodeCredentials, _ use: TLSUse, at local: NodeCredentials? = nil, copies: Int = 1
  ) async throws -> String {
    let der = try #require(remote.certificate).der
    let chain = Array(repeating: try NIOSSLCertificate(bytes: der, format: .der), count: copies)
    do throws(HandshakeFailure) {
      return try await (local ?? pki.anonymous()).verify(chain, for: use)?.name ?? "client"
    } catch {
      return error.cause.rawValue
    }
  }

  private let temporary = TemporaryDirectory()
  private var directory: String { temporary.path }

  @Test("a certificate carries the role, name, ID, addresses and key that it was issued for")
  func roundTrip() throws {
    let key = NodeKey()
    let issued = try pki.authority.issue(
      SigningRequest(der: key.signingRequest()), role: .peer, name: "node-7.example", id: 0xabc,
      addresses: [[192, 0, 2, 7]], lifetime: .seconds(3600))
    var expected = MemberIdentity(
      role: .peer, name: "node-7.example", id: 0xabc, addresses: [[192, 0, 2, 7]],
      keyDigest: try NodeKey(pem: issued.pem + key.pem).digest)
    expected.expiresAt = issued.expiresAt
    #expect(try NodeCertificate.list(pem: key.pem + issued.pem).first?.member == expected)
  }

  @Test("the allowance for slow clocks does not make a new certificate due for renewal")
  func renewal() throws {
    let fresh = try #require(pki.credentials(lifetime: .seconds(3600)).certificate)
    #expect(!fresh.needsRenewal && !fresh.expiresSoon && !fresh.isExpired)
    let old = try #require(pki.expired().certificate)
    #expect(old.needsRenewal && old.expiresSoon && old.isExpired)
  }

  @Test("a signing request with a wrong signature is refused")
  func forgedRequest() throws {
    var der = try NodeKey().signingRequest()
    der[der.count - 1] ^= 1
    #expect(throws: CertificateError.self) { try SigningRequest(der: der) }
  }

  @Test("a name cannot add parts to the URI", arguments: ["", "a?id=1", "../mds/a", "a b", "é"])
  func invalidName(name: String) {
    #expect(throws: CertificateError.self) {
      try pki.authority.issue(
        SigningRequest(NodeKey()), role: .peer, name: name, id: 1, lifetime: .seconds(60))
    }
  }

  @Test(
    "a malformed URI names no member",
    arguments: ["", "peer", "peer/", "root/a", "peer/a/b", "peer/a?", "peer/a?id=", "peer/a?id=g"])
  func invalidURI(rest: String) {
    #expect(MemberIdentity(uri: "p2pnfs://" + rest) == nil)
  }

  @Test("without an ID in the URI, the ID is the start of the name's SHA-256 digest")
  func derivedID() {
    #expect(MemberIdentity(uri: "p2pnfs://peer/abc")?.id.description == "ba7816bf8f01cfea")
  }

  @Test(
    "only a current node certificate from a trusted CA authenticates a member",
    arguments: [TLSUse.acceptMember, .callMember])
  func members(use: TLSUse) async throws {
    #expect(try await verdict(pki.credentials(name: "a"), use) == "a")
    #expect(try await verdict(pki.expired(), use) == "expired")
    #expect(try await verdict(pki.foreign(), use) == "foreign")
    #expect(try await verdict(pki.client(), use) == "foreign")
    #expect(try await verdict(pki.credentials(), use, copies: 6) == "foreign")
  }

  @Test("the certificates of NFS clients and of nodes cannot stand in for each other")
  func clients() async throws {
    #expect(try await verdict(pki.client(), .acceptClient) == "client")
    #expect(try await verdict(pki.client(), .callServer) == "foreign")
    #expect(try await verdict(pki.credentials(), .acceptClient) == "foreign")
  }

  @Test("a revoked member is refused and others are not")
  func revocation() async throws {
    let local = pki.credentials(role: .mds)
    let member = pki.credentials(name: "a")
    local.setRevoked([try #require(member.local).id])
    #expect(try await verdict(member, .acceptMember, at: local) == "revoked")
    #expect(try await verdict(pki.credentials(name: "b"), .acceptMember, at: local) == "b")
  }

  @Test("an NFS client is revoked by its DNS name, its common name or its serial number")
  func clientRevocation() async throws {
    let local = pki.credentials(role: .mds)
    let client = pki.client(name: "Host")
    let serial = try #require(client.certificate).x509.serialNumber.bytes.drop { $0 == 0 }
    let hex = serial.map { String(format: "%02X", $0) }
    for name in ["host", "p2pnfs client Host", hex.joined(), hex.joined(separator: ":")] {
      local.setRevoked([MemberIdentity.derivedID(name: MemberIdentity.clientName(name))])
      #expect(try await verdict(client, .acceptClient, at: local) == "revoked")
      #expect(try await verdict(pki.client(), .acceptClient, at: local) == "client")
    }
  }

  @Test("the clients' CA replaces the cluster's for clients and cannot issue members")
  func clientCA() async throws {
    let (other, local) = (TestPKI(), pki.credentials())
    try PrivateFile.write(other.authority.certificate.pem, to: directory + "/ca")
    try local.load(CertificateFiles(clientCA: directory + "/ca"))
    #expect(try await verdict(other.client(), .acceptClient, at: local) == "client")
    #expect(try await verdict(pki.client(), .acceptClient, at: local) == "foreign")
    #expect(try await verdict(other.credentials(), .acceptMember, at: local) == "foreign")
  }

  @Test("the CA is loaded from a private file, and a corrupt file is an error")
  func storedAuthority() throws {
    let first = try CertificateAuthority()
    let path = directory + "/ca.pem"
    #expect(try CertificateAuthority(directory: directory) == nil)
    try PrivateFile.write(first.pem, to: path)
    #expect(try CertificateAuthority(directory: directory)?.certificate == first.certificate)
    let mode =
      try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? NSNumber
    #expect(mode?.intValue == 0o600)
    try PrivateFile.write(first.certificate.pem, to: path)
    #expect(throws: CertificateError.self) { try CertificateAuthority(directory: directory) }
    #expect(try PrivateFile.read(path) == first.certificate.pem)
  }

  @Test("a reload with unusable files names the fault and keeps the certificate")
  func unusableFiles() throws {
    try TestPKI().writeSiteFiles(in: directory, role: .peer, name: "foreign")
    try pki.writeSiteFiles(in: directory, role: .mds, name: "mds")
    for name in ["a", "b", "open"] {
      try pki.writeSiteFiles(in: directory, role: .peer, name: name)
    }
    chmod(directory + "/open.key", 0o644)
    func files(_ name: String, key: String? = nil) -> CertificateFiles {
      CertificateFiles(
        site: CertificateFiles.Site(
          ca: directory + "/site-ca.crt", certificate: "\(directory)/\(name).crt",
          key: "\(directory)/\(key ?? name).key"))
    }
    let credentials = NodeCredentials()
    try credentials.load(files("a"), role: .peer)
    let faults: [(CertificateFiles, String)] = [
      (files("a", key: "b"), "does not belong to the private key"),
      (files("foreign"), "no trusted CA"), (files("mds"), "URI:p2pnfs://peer/NAME"),
      (files("open"), "chmod"), (files("absent"), "file not found"),
      (files("b"), "requires a restart"), (CertificateFiles(), "requires a restart"),
    ]
    for (next, text) in faults {
      let error = #expect(throws: CertificateError.self) { try credentials.load(next, role: .peer) }
      let message = error?.description ?? ""
      #expect(message.contains(text))
      #expect(credentials.local?.name == "a")
    }
  }
}
