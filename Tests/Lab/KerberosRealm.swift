import Foundation
import Synchronization

/// The realm LAB.TEST, with MIT's KDC on a node of its own.
///
/// Its hosts share a set of files in /etc. These name each host NAME.lab.test, and define the users
/// alice and bob, of whom only alice is in the group `staff`. Every password is "secret".
public final class KerberosRealm: Sendable {
  public static let alice = Guest.User(uid: 1001, gid: 1001)
  public static let bob = Guest.User(uid: 1002, gid: 1002)
  /// The ID of the group `staff`.
  public static let staff: UInt32 = 2000
  /// The kernel modules of a client. Which algorithms are modules depends on the version.
  public static let modules =
    [
      "cryptomgr", "ecb", "cbc", "cts", "hmac", "aes", "aes_generic", "krb5enc", "authenc", "sha1",
      "sha1_generic", "sha256", "sha256_generic", "sha512", "sha512_generic",
    ].map { $0 + "?" } + ["rpcsec_gss_krb5"]

  /// Holds the KDC's database, the keytabs, and the shared files in `etc`.
  public let directory: String
  private let node: Node
  private let kdc = Mutex<Daemon?>(nil)

  /// Creates the realm and starts its KDC.
  /// - Throws: ``LabError`` if that fails.
  public init(on network: Network) async throws {
    node = try await network.node("kdc")
    directory = network.directory + "/realm"
    try FileManager.default.createDirectory(
      atPath: directory + "/etc", withIntermediateDirectories: true)
    let files = [
      "hosts": "127.0.0.1 localhost", "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files",
      "idmapd.conf":
        "[General]\nDomain = lab.test\n[Mapping]\nNobody-User = nobody\nNobody-Group = nogroup",
      "passwd":
        "root:x:0:0::/:\nnobody:x:65534:65534::/:\nalice:x:1001:1001::/:\nbob:x:1002:1002::/:",
      "group": "root:x:0:\nnogroup:x:65534:\nalice:x:1001:\nbob:x:1002:\nstaff:x:2000:alice",
      "krb5.conf": """
      [realms]
      LAB.TEST = {
        kdc = \(node.address)
        database_name = \(directory)/database
        key_stash_file = \(directory)/stash
      }
      [libdefaults]
      default_realm = LAB.TEST
      dns_lookup_kdc = false
      dns_uri_lookup = false
      kdc_timesync = 0
      """,
    ]
    for (name, text) in files { try append(text, to: name) }
    try await shell("kdb5_util create -s -P secret")
    try await admin("addprinc -pw secret alice", "addprinc -pw secret bob")
    try await startKDC()
  }

  /// Starts the KDC and waits until it replies.
  /// - Throws: ``LabError`` if it does not.
  public func startKDC() async throws {
    let command = prefix() + ["sh", "-c", "echo ready role=kdc; exec /usr/sbin/krb5kdc -n"]
    let daemon = try await Daemon.start("kdc", on: node, command: command)
    kdc.withLock { $0 = daemon }
    try await shell("until echo secret | kinit -c MEMORY: alice; do sleep 0.1; done")
  }

  /// Kills the KDC.
  public func stopKDC() async { await kdc.withLock { $0 }?.kill() }

  /// Runs `body` while the KDC does not reply, and kills it once a request has waited a second.
  /// - Throws: the error of `body`, or ``LabError`` if no request arrives.
  public func withHangingKDC(_ body: @Sendable () async throws -> Void) async throws {
    kdc.withLock { $0 }?.stop()
    async let result: Void = body()
    try await shell("until ss -Hlnu | grep -q 'UNCONN *[1-9]'; do sleep 0.1; done; sleep 1")
    await stopKDC()
    try await result
  }

  /// Adds lines to a shared file. Daemons see them at once, and guests if they join afterwards.
  /// - Throws: the error of writing the file.
  public func append(_ text: String, to name: String) throws {
    let path = directory + "/etc/" + name
    let previous = (try? String(contentsOfFile: path, encoding: .utf8)) ?? ""
    try (previous + text + "\n").write(toFile: path, atomically: false, encoding: .utf8)
  }

  /// Returns a command that runs a program with the shared files, and with a host's keytab as the
  /// system's.
  public func prefix(host: String = "none") -> [String] {
    let script = #"for file in "$0"/*; do mount --bind "$file" "/etc/${file##*/}"; done; exec "$@""#
    return [
      "unshare", "--mount", "sh", "-ec", script, directory + "/etc", "env",
      "KRB5_KDC_PROFILE=/dev/null", "KRB5_KTNAME=" + keytab(of: host),
    ]
  }

  /// Returns the path of a host's keytab.
  public func keytab(of host: String) -> String { "\(directory)/\(host).keytab" }

  /// Returns the principal of the NFS server on a host.
  public static func service(_ host: String) -> String { "nfs/\(host).lab.test@LAB.TEST" }

  /// Runs a script in ``directory`` on the KDC's node.
  /// - Throws: ``LabError`` if it fails.
  public func shell(_ script: String) async throws {
    try await node.run(
      prefix() + ["sh", "-ec", "PATH=$PATH:/usr/sbin; cd \(directory)\n" + script])
  }

  /// Runs commands of kadmin(1).
  /// - Throws: ``LabError`` if one fails.
  public func admin(_ commands: String...) async throws {
    try await shell(commands.map { "kadmin.local " + $0 }.joined(separator: "\n"))
  }

  /// Gives a host a name and a keytab.
  /// - Throws: ``LabError`` if it has them already.
  public func add(host: String, at address: String, service: String = "nfs") async throws {
    try append("\(address) \(host).lab.test \(host)", to: "hosts")
    let principal = "\(service)/\(host).lab.test"
    try await admin("addprinc -randkey \(principal)", "ktadd -k \(keytab(of: host)) \(principal)")
  }

  /// Adds the nodes of a cluster whose daemons have not been started yet.
  /// - Throws: see ``add(host:at:service:)``.
  public func join(_ cluster: Cluster) async throws {
    for node in [cluster.mds.node] + cluster.nodes {
      try await add(host: node.name, at: node.address)
    }
    cluster.mds.prefix = prefix(host: cluster.mds.node.name)
    for peer in cluster.peers { peer.prefix = prefix(host: peer.node.name) }
  }

  /// Gives a guest a machine key and a copy of the shared files, starts rpc.gssd, and runs kinit
  /// for both users. The guest needs the whole userland and ``modules``.
  /// - Throws: ``LabError`` if a step fails.
  public func join(_ guest: Guest) async throws {
    try await add(host: guest.name, at: guest.address, service: "host")
    let files = try guest.put(copyOf: directory + "/etc", as: "etc")
    let keys = try guest.put(copyOf: keytab(of: guest.name), as: "keytab")
    try await guest.check(
      """
      set -e
      cp -r \(files) /run/etc
      for file in /run/etc/*; do busybox mount --bind $file /etc/${file##*/}; done
      echo default_keytab_name = \(keys) >>/etc/krb5.conf
      mkdir /run/rpc_pipefs
      busybox mount -t rpc_pipefs none /run/rpc_pipefs
      # An error in a guest shows the console, and only rpc.gssd knows why a mount was refused.
      busybox syslogd -O /dev/console
      # On a busy host it has once offered only DES, as if it had lost a race for a new pipe.
      chrt --fifo 1 rpc.gssd -v -k \(keys) -p /run/rpc_pipefs
      """)
    for user in [Self.alice, Self.bob] { try await guest.check("echo secret | kinit", as: user) }
  }

  /// Returns the path of a new credential cache with a user's tickets for some hosts.
  /// - Parameter options: further options of kinit(1).
  /// - Throws: ``LabError`` if the KDC refuses.
  public func tickets(of user: String, for hosts: [String], options: String = "") async throws
    -> String
  {
    let cache = "\(directory)/cache-\(UUID().uuidString)"
    let services = hosts.map(Self.service).joined(separator: " ")
    try await shell(
      "export KRB5CCNAME=\(cache); echo secret | kinit \(options) \(user); kvno \(services)")
    return cache
  }
}
