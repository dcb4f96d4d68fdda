import Crypto
import SwiftASN1
import X509

/// The private key of a node, an NFS client or a CA.
public struct NodeKey: Sendable {
  let x509: Certificate.PrivateKey
  /// The unencrypted key in PEM format (RFC 7468), with a final newline.
  public let pem: String

  /// Generates an ECDSA P-256 key.
  public init() {
    let key = P256.Signing.PrivateKey()
    x509 = Certificate.PrivateKey(key)
    pem = key.pemRepresentation + "\n"
  }

  /// Parses the first private key in `pem`, in PKCS #8, PKCS #1 or SEC 1 format.
  /// - Throws: ``CertificateError`` if there is none, or if it is encrypted.
  public init(pem: String) throws {
    let documents = (try? PEMDocument.parseMultiple(pemString: pem)) ?? []
    guard let document = documents.first(where: { $0.discriminator.hasSuffix("PRIVATE KEY") }),
      let key = try? Certificate.PrivateKey(pemDocument: document)
    else { throw CertificateError("expected an unencrypted ECDSA or RSA key in PEM format") }
    x509 = key
    self.pem = document.pemString + "\n"
  }

  /// The SHA-256 digest of the DER-encoded public key.
  public var digest: [UInt8] { x509.publicKey.digest }

  /// Returns a DER-encoded certificate signing request (RFC 2986) for this key.
  /// - Throws: the error of the X.509 library if it cannot sign or encode the request.
  public func signingRequest() throws -> [UInt8] {
    let request = try CertificateSigningRequest(
      version: .v1, subject: DistinguishedName(), privateKey: x509,
      attributes: CertificateSigningRequest.Attributes())
    return try derBytes(of: request)
  }
}

/// A public key whose owner asks for a certificate. The CA alone chooses the names in it.
public struct SigningRequest: Sendable {
  let publicKey: Certificate.PublicKey

  /// Parses a DER-encoded request (RFC 2986).
  /// - Throws: ``CertificateError`` if it is malformed or its own key did not sign it.
  public init(der: [UInt8]) throws {
    guard let request = try? CertificateSigningRequest(derEncoded: der),
      request.publicKey.isValidSignature(request.signature, for: request)
    else { throw CertificateError("the signing request is malformed or has a wrong signature") }
    publicKey = request.publicKey
  }

  /// Creates a request for a key that this process holds.
  public init(_ key: NodeKey) { publicKey = key.x509.publicKey }

  /// The SHA-256 digest of the DER-encoded public key.
  public var keyDigest: [UInt8] { publicKey.digest }
}

extension Certificate.PublicKey {
  var digest: [UInt8] {
    guard let bytes = try? derBytes(of: self) else {
      preconditionFailure("every supported public key has a DER encoding")
    }
    return Array(SHA256.hash(data: bytes))
  }
}

func derBytes(of value: some DERSerializable) throws -> [UInt8] {
  var serializer = DER.Serializer()
  try serializer.serialize(value)
  return serializer.serializedBytes
}
