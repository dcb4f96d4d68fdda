import Exports
import Glibc
import Logging
import NFSv4
import NIOCore
import NIOPosix
import Support
import Telemetry

/// What a ``FilerClient`` needs from the MDS.
package struct FilerOptions: Sendable {
  package var route: FilerRoute
  package var address: FilerAddress { route.settings }
  /// Names this export of this MDS to the filer. It is the same after a restart or a failover.
  package var clientName: String
  /// Holds what is needed to resume locks, in documents whose names contain `documentSuffix`. It is
  /// nil for a client that takes no locks.
  package var store: (any StateStore)?
  package var documentSuffix: String
  /// With failover, keeps the sessions of all exports. It is nil for a client that changes nothing.
  package var fence: NFSv4Fence?
  /// Runs the connections. No thread of it may call the client.
  package var group: any EventLoopGroup
  /// For how long a call that changes nothing is repeated.
  package var readTimeout: Duration
  package var problems: ProblemTracker
  package var meter = FilerMeter()
  package var environment = NFSv3Environment.standard
  /// Returns the name of a locked file, for the operator.
  package var describe: @Sendable (NfsFh4) -> String? = { _ in nil }

  /// The size from which a READ or WRITE uses a second connection, so that small calls do not queue
  /// behind it.
  static let bulkBytes = 128 << 10

  /// The remedy for a filer that refuses the MDS although it exports the directory to it.
  package static let securityAdvice =
    "it needs sec=sys, because Kerberos to a filer is not supported; if it requires RPC-with-TLS "
    + "(xprtsec), set 'filer_ca_file', and for mutual TLS 'filer_cert_file' and 'filer_key_file'; "
    + "if it requires a TLS tunnel, as Amazon EFS can, run that on this host, and name its local "
    + "end in 'filer' and 'filer_port'"

  /// The remedy for a filer that withholds the attributes of the exported directory.
  package static let attributesAdvice =
    "its ACL must let the anonymous user read its attributes, unless the filer admits the MDS as "
    + "root (no_root_squash or maproot)"

  var logger: Logger { problems.logger }

  package init(
    address: FilerAddress, clientName: String, store: (any StateStore)? = nil,
    documentSuffix: String = "", group: any EventLoopGroup, readTimeout: Duration = .seconds(20),
    problems: ProblemTracker
  ) {
    route = FilerRoute(address, store: store, suffix: documentSuffix)
    self.clientName = clientName
    self.store = store
    self.documentSuffix = documentSuffix
    self.group = group
    self.readTimeout = readTimeout
    self.problems = problems
  }

  /// Reports that the locks of an owner on a file have ended.
  package func reportLostLock(on file: NfsFh4?, because detail: String) {
    let subject = file.flatMap(describe) ?? "\(address)"
    problems.report(Problem(.filerLockLost, subject: subject, detail: detail))
  }

  /// Connects with the configured version of NFS, or else with the newest that works.
  /// - Throws: why the directory cannot be served, with the remedy.
  package func connect() throws(StorageError) -> any FilerClient {
    guard address.version != .v3 else { return try NFSv3Client(self) }
    do throws(StorageError) {
      return try NFSv4Client(self)
    } catch let first {
      // The versions have different handles, so an outage must not choose among them.
      guard address.version == nil, first.cause != .outage else { throw first }
      do throws(StorageError) {
        return try NFSv3Client(self)
      } catch {
        throw StorageError("with NFSv4, \(first); with NFSv3, \(error)", first.cause)
      }
    }
  }

  /// Returns a client that can take read delegations, if the filer delegates timestamps. Only
  /// NFSv4.2 reveals that, whichever version the export uses.
  package func delegatingClient(beside client: any FilerClient) -> (any FilerClient)? {
    guard client.facts.version != .v42 else {
      return client.facts.delegatesTimestamps ? client : nil
    }
    var options = self
    var root = FilerAddress(host: address.host, path: "/", version: .v42)
    root.tls = address.tls
    options.route = FilerRoute(root)
    if let chosen = route.chosen { options.route.confirm(chosen) }
    options.clientName += " delegations"
    options.store = nil
    options.fence = nil
    guard let other = try? NFSv4Client(options) else { return nil }
    if other.facts.delegatesTimestamps { return other }
    other.shutDown(keepsLocks: false)
    return nil
  }
}

extension Error {
  /// The reason why a connection has failed, for an operator.
  var connectionReason: String {
    let cause = (self as? NIOConnectionError)?.connectionErrors.first?.error ?? self
    if cause is NIOConnectionError { return "unknown host name" }
    if case ChannelError.connectTimeout = cause { return "Connection timed out" }
    return (cause as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(cause)"
  }
}
