import Foundation
import Lab
import Testing

/// A cluster in a Kerberos realm, with a stock client on each node.
///
/// The exports /krb5, /krb5i, /krb5p and /sys have only that flavor. They share one writable
/// directory of the group `staff`. Anyone may read `data`, and only that group `closed`.
struct KerberosTestBed: Sendable {
  static let fileBytes = 3_000_000
  let cluster: Cluster
  let realm: KerberosRealm
  let guests: [Guest]

  var guest: Guest { guests[0] }

  /// Starts a test bed, runs `body` and removes the test bed.
  /// - Parameter prepare: changes the cluster or the realm before any daemon starts.
  static func run(
    nodeCount: Int = 1, prepare: (Cluster, KerberosRealm) async throws -> Void = { _, _ in },
    _ body: (KerberosTestBed) async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let cluster = try await Cluster(on: network, nodeCount: nodeCount)
      async let guests = cluster.bootGuests(
        userland: .whole, sharesNodeAddress: true,
        modules: KerberosRealm.modules + (Guest.supportsTLS ? Guest.tlsModules : []))
      let script = """
        cd "$0"; for name in data closed; do head -c \(fileBytes) /dev/urandom >$name; done
        chgrp \(KerberosRealm.staff) . closed; chmod 775 .; chmod 644 data; chmod 640 closed
        """
      try await cluster.mds.node.run(["sh", "-ec", script, cluster.exportPath])
      let settled = ContinuousClock.now + Cluster.settlingTime
      let realm = try await KerberosRealm(on: network)
      try await realm.join(cluster)
      cluster.mds.configuration.leaseSeconds = 10
      cluster.mds.configuration.exports = ["krb5", "krb5i", "krb5p", "sys"].map { flavor in
        var export = Export(path: cluster.exportPath, pseudo: "/" + flavor, isWritable: true)
        export.flavors = [flavor]
        export.servesPrivate = true
        export.servesMetadata = true
        return export
      }
      try await prepare(cluster, realm)
      try await cluster.mds.start()
      try await cluster.startPeers()
      let bed = KerberosTestBed(cluster: cluster, realm: realm, guests: try await guests)
      for guest in bed.guests { try await realm.join(guest) }
      try await Task.sleep(until: settled)
      try await body(bed)
    }
  }

  /// Mounts an export at the same path below /mnt.
  func mount(_ export: String, on index: Int = 0, options: String = "", server: String = "mds")
    async throws
  {
    try await guests[index].check(
      "mkdir -p /mnt/\(export) && "
        + "mount.nfs \(server).lab.test:/\(export) /mnt/\(export) -o retry=0,\(options)"
    )
  }

  /// Runs a command that has to succeed, as alice on the first client.
  @discardableResult
  func alice(_ command: String) async throws -> String {
    try await guest.check(command, as: KerberosRealm.alice, within: .seconds(120))
  }

  /// Reads a file below /mnt and checks its contents.
  /// - Returns: the bytes that the node's peer has served meanwhile.
  func read(_ path: String, on index: Int = 0, as user: Guest.User = KerberosRealm.alice)
    async throws -> Int
  {
    let original = cluster.exportPath + "/" + (path as NSString).lastPathComponent
    let expected = try await cluster.mds.node.run(["sh", "-c", "md5sum <\(original)"])
    try await guests[index].check("echo 1 >/proc/sys/vm/drop_caches")
    return try await cluster.peers[index].daemon.served {
      let seen = try await guests[index].check("md5sum </mnt/\(path)", as: user)
      #expect(seen == expected)
    }
  }

  /// Returns the kinds of the Kerberos problems that the MDS lists.
  func problems() async throws -> [String] {
    try await cluster.mds.status().problems.map(\.kind).filter { $0.hasPrefix("kerberos") }
  }

  /// Waits until the output of `p2pnfs why` for a client contains a text.
  func waitForWhy(_ text: String, on index: Int = 0, path: String = "/krb5p/data") async throws {
    var output = ""
    try? await eventually(text, within: .seconds(60)) {
      try await Task.sleep(for: .milliseconds(200))
      output = try await cluster.mds.command("why", path, "--client", cluster.nodes[index].address)
      return output.contains(text)
    }
    try #require(output.contains(text))
  }
}
