import ClusterRPC
import Crypto
import Foundation
import Glibc
import Logging
import NFSv4
import NodeIdentity
import Supervision
import Support
import Synchronization

/// The peer's identity, which is stable across restarts and unique even among peers on one machine.
/// It is stored in the cache directory, which only one process can use.
package final class PeerIdentity: Sendable {
  /// The name that the peer asks for: that of its site certificate, the configured node name, or
  /// else the host name.
  package let name: String
  package let member: MemberID
  /// The CA that an unusable identity had pinned, or why it is unknown. That file is kept until
  /// this peer has a new certificate, so that a restart does not end the pin either.
  let formerCA: Result<NodeCertificate, CertificateError>?
  private let directory: String
  private let logger: Logger
  private let contents: Mutex<IdentityFile>
  /// Serializes writes, and holds whether the last one failed.
  private let hasWriteFailed = Mutex(false)

  /// Reads the identity from the cache directory and installs its certificate, unless `credentials`
  /// has a site certificate. Creates a new identity if there is none or it belongs to another
  /// machine. One that cannot be saved is used until the process exits.
  /// - Parameter savedIn: the directory of a copy to read instead.
  package init(
    node: String?, cacheDirectory: String, savedIn: String? = nil, credentials: NodeCredentials,
    logger: Logger,
    machine: String = PeerIdentity.machine()
  ) {
    let source = savedIn ?? cacheDirectory
    let site = credentials.local
    var kept: IdentityFile?
    var mayHaveJoined = site == nil
    do {
      if let file = try IdentityFile(cacheDirectory: source) {
        if file.issued == nil { mayHaveJoined = false }
        guard file.machine == machine else {
          throw CertificateError("the host name or /etc/machine-id has changed")
        }
        if site == nil { try file.install(in: credentials) }
        kept = file
      }
    } catch {
      logger.warning(
        "cannot use the identity in cache.path, so this peer creates a new one",
        metadata: ["reason": "\(error)"])
    }
    let path = source + "/identity"
    if kept == nil, mayHaveJoined, access(path, F_OK) == 0 {
      formerCA =
        IdentityFile.salvageCA(cacheDirectory: source).map { .success($0) }
        ?? .failure(CertificateError("\(path) is unreadable or corrupt"))
    } else {
      formerCA = nil
    }
    let file = kept ?? IdentityFile(machine: machine)
    credentials.setRevoked(file.excluded)
    name = site?.name ?? node ?? localHostName
    member = site?.id ?? MemberID(keyDigest: file.key.digest)
    directory = cacheDirectory
    self.logger = logger
    contents = Mutex(file)
    saveCopy(of: file)
    if source != cacheDirectory {
      hasWriteFailed.withLock { $0 = true }
    } else if kept == nil {
      within(.seconds(5)) { self.save() }
    }
  }

  var file: IdentityFile { contents.withLock { $0 } }

  /// Changes the identity and saves it in the background, because the disk may hang.
  func update(_ change: (inout IdentityFile) -> Void) {
    contents.withLock {
      change(&$0)
      saveCopy(of: $0)
    }
    DispatchQueue.global().async { self.save() }
  }

  private func saveCopy(of file: IdentityFile) {
    guard formerCA == nil || file.issued != nil else { return }
    if let directory = RuntimeDirectory.path { try? file.write(cacheDirectory: directory) }
  }

  /// Writes the identity to the cache directory. It blocks.
  package func save() {
    guard formerCA == nil || file.issued != nil else { return }
    hasWriteFailed.withLock { hasFailed in
      do {
        try file.write(cacheDirectory: directory)
        hasFailed = false
      } catch {
        logger.log(
          level: hasFailed ? .debug : .warning,
          "cannot save this peer's identity, trying again; check the disk of cache.path",
          metadata: ["error": "\(error)"])
        hasFailed = true
      }
    }
  }

  /// Whether the file that `save` writes is missing or out of date. It blocks.
  package var isUnsaved: Bool {
    if hasWriteFailed.withLock({ $0 }) { return true }
    return access(directory + "/identity", F_OK) != 0 && errno == ENOENT
  }

  /// `co_ownerid` of EXCHANGE_ID, for one process of the peer.
  package func owner(verifier: Verifier4) -> ClientOwner4 {
    ClientOwner4(verifier: verifier, ownerid: Array("p2pnfs peer \(name)/\(member)".utf8))
  }

  /// Returns a hash of the host name and the machine ID. At least one of them differs between any
  /// two machines on a working network.
  static func machine() -> String {
    let id = (try? String(contentsOfFile: "/etc/machine-id", encoding: .utf8)) ?? ""
    let digest = SHA256.hash(data: Array("\(localHostName)\n\(id)".utf8))
    return MemberID(keyDigest: Array(digest)).description
  }
}
