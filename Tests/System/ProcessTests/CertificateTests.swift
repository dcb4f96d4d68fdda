import Foundation
import Lab
import NIOCore
import NIOSSL
import NodeIdentity
import RPC
import RawNFS
import Support
import TestPKI
import Testing

extension ProcessTests {
  @Suite("Certificates", .timeLimit(.minutes(3)))
  struct CertificateTests {
    /// Writes a daemon's certificate, key and CA, and makes it use them instead of a cluster key.
    private func provision(
      _ target: Target, _ cluster: Cluster, _ pki: TestPKI, lifetime: Duration = .seconds(86_400)
    ) throws {
      let address = cluster.node(of: target).address.split(separator: ".").compactMap { UInt8($0) }
      let tls = try pki.writeSiteFiles(
        in: cluster.directory, role: target == .mds ? .mds : .peer, name: target.rawValue,
        addresses: [HostAddress(address)], lifetime: lifetime)
      switch target {
      case .mds: cluster.mds.configuration.replaceKey(with: tls)
      case .peer: cluster.peer.configuration.replaceKey(with: tls)
      }
    }

    private func expiry(of daemon: Daemon) async throws -> Double {
      try await daemon.metric(#"certificate_expiry_timestamp_seconds{certificate="node"}"#)
    }

    /// Whether a daemon replies to a caller with these credentials.
    private func accepts(
      _ daemon: Daemon, _ caller: NodeCredentials, _ cluster: Cluster
    ) async throws -> Bool {
      let tls = try #require(caller.context(for: .callMember))
      return try await cluster.stranger.inside {
        let connection = try RawConnection(to: daemon.node.address, tls: tls)
        if (try? connection.call(.NULL)) != nil { return true }
        return try !connection.isClosedByOtherSide()
      }
    }

    /// Whether OpenSSL accepts the MDS's certificate for a name or an address.
    private func verifies(_ option: String, _ cluster: Cluster) async -> Bool {
      let command = """
        openssl s_client -connect \(cluster.mdsNode.address):2049 -verify_return_error \
        -x509_strict -CAfile \(cluster.statePath)/ca.pem \(option) </dev/null
        """
      return (try? await cluster.stranger.run(["sh", "-c", command])) != nil
    }

    @Test("a cluster with RSA certificates from a site's intermediate CA needs no cluster key")
    func siteAuthority() async throws {
      let cluster = try await Cluster.create()
      let script = """
        set -e; cd \(cluster.directory)
        new() {
          name=$1; shift
          openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=$name \
            -keyout $name.key -out $name.crt "$@"
        }
        node() {
          new $1 -CA issuer.crt -CAkey issuer.key -addext basicConstraints=CA:FALSE \
            -addext extendedKeyUsage=critical,serverAuth,clientAuth \
            -addext subjectAltName=URI:p2pnfs://$1/site-$1,IP:$2
          cat issuer.crt >>$1.crt
        }
        new root
        new issuer -CA root.crt -CAkey root.key
        node mds \(cluster.mdsNode.address)
        node peer \(cluster.peerNode.address)
        new forged -CA peer.crt -CAkey peer.key -addext basicConstraints=CA:FALSE \
          -addext subjectAltName=URI:p2pnfs://mds/site-mds
        cat peer.crt >>forged.crt
        """
      _ = try await cluster.stranger.run(["sh", "-c", script])
      func files(_ name: String) -> CertificateFiles.Site {
        let stem = "\(cluster.directory)/\(name)"
        return CertificateFiles.Site(
          ca: cluster.directory + "/root.crt", certificate: stem + ".crt", key: stem + ".key")
      }
      func tls(_ name: String) -> String {
        let site = files(name)
        return "tls: {ca_file: \(site.ca), cert_file: \(site.certificate), key_file: \(site.key)}"
      }
      let swapped = try await cluster.mds.run { $0.replaceKey(with: tls("peer")) }
      #expect(swapped.status == 78 && swapped.text.contains("URI:p2pnfs://mds/NAME"))
      let mds = try await cluster.mds.start { $0.replaceKey(with: tls("mds")) }
      let peer = try await cluster.peer.start { $0.replaceKey(with: tls("peer")) }
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "reader").readWhole() }
      #expect(!FileManager.default.fileExists(atPath: cluster.statePath + "/ca.pem"))

      let forged = NodeCredentials()
      try forged.load(CertificateFiles(site: files("forged")))
      for daemon in [mds, peer] {
        #expect(try await accepts(daemon, forged, cluster) == false, "a node acted as a CA")
      }
    }

    @Test(
      "bad certificates and handshakes are closed, counted and logged once, and block no client")
    func badHandshakes() async throws {
      let cluster = try await Cluster.create()
      let pki = TestPKI()
      try provision(.mds, cluster, pki)
      let mds = try await cluster.mds.start()
      try provision(.peer, cluster, pki)
      let peer = try await cluster.peer.start()
      let addresses = [mds.node.address, peer.node.address]
      let expiring = try #require(
        pki.credentials(name: "brief", lifetime: .seconds(12)).context(for: .callMember))
      let closed: [Bool] = try await cluster.stranger.inside {
        var connections: [RawConnection] = []
        for address in addresses {
          let member = try RawConnection(to: address, tls: expiring)
          _ = try member.call(.NULL)
          connections.append(member)
          // The header of a handshake record whose body never comes, and a message of unknown type.
          let starts: [[UInt8]] = [[22, 3, 1, 0, 200], [22, 3, 1, 0, 4, 99, 0, 0, 0]]
          for bytes in starts + starts {
            let connection = try RawConnection(to: address)
            _ = connection.send(ByteBuffer(bytes: bytes))
            connections.append(connection)
          }
        }
        try PeerReader(cluster, owner: "reader").readWhole()
        return connections.map { connection in
          // A TLS alert may precede the end of the stream.
          var byte = UInt8(0)
          var count = 1
          while count > 0 { count = recv(connection.descriptor, &byte, 1, 0) }
          return count == 0 || errno == ECONNRESET
        }
      }
      #expect(!closed.contains(false))
      for daemon in [mds, peer] {
        for caller in [pki.expired(), pki.expired(), pki.foreign(), pki.client()] {
          #expect(try await accepts(daemon, caller, cluster) == false)
        }
        #expect(try await accepts(daemon, pki.credentials(name: "good"), cluster))
        for cause in ["expired", "foreign", "stalled", "protocol"] {
          try await eventually("\(daemon.name) counts two failures as \(cause)") {
            try await daemon.metric("tls_handshake_failures_total{cause=\"\(cause)\"}") == 2
          }
          #expect(daemon.logCount("\(cluster.stranger.address), \(cause)") == 1)
        }
      }
    }

    @Test("SIGHUP replaces certificates and CAs, and keeps them if the new files are unusable")
    func reload() async throws {
      let cluster = try await Cluster.create()
      let old = TestPKI()
      let new = TestPKI()
      try provision(.mds, cluster, old, lifetime: .seconds(-60))
      let mds = try await cluster.mds.start()
      try await eventually("the expiry is reported") {
        mds.logCount("certificate_expiring") == 1
      }
      try provision(.mds, cluster, old)
      mds.reload()
      try await eventually("the problem is resolved") {
        mds.logCount("certificate_expiring") == 2
      }
      try provision(.peer, cluster, old)
      let peer = try await cluster.peer.start()
      for (target, daemon) in [(Target.mds, mds), (Target.peer, peer)] {
        let before = try await expiry(of: daemon)
        try cluster.write("garbage", to: "\(cluster.directory)/\(target.rawValue).crt")
        daemon.reload()
        try await eventually("the reload fails, and that is a problem") {
          daemon.logCount("in PEM format") == 2 && daemon.logCount("configuration_rejected") == 1
        }
        #expect(try await accepts(daemon, old.credentials(name: "a"), cluster))
        try provision(target, cluster, new, lifetime: .seconds(200_000))
        daemon.reload()
        try await eventually("the expiry moves") { try await expiry(of: daemon) > before }
        #expect(try await accepts(daemon, old.credentials(name: "a"), cluster) == false)
        #expect(try await accepts(daemon, new.credentials(name: "a"), cluster))
      }
      try await eventually("the peer serves under the new CA") {
        try await cluster.stranger.inside {
          (try? PeerReader(cluster).readWhole()) != nil
        }
      }
    }

    @Test("a client keeps reading from a peer while the nodes' first certificates expire")
    func readingAcrossExpiry() async throws {
      let (cluster, mds, peer) = try await Cluster.start {
        $0.merge("tls: {certificate_lifetime: 12s}")
      }
      let first = try await expiry(of: peer)
      try await cluster.withBystander(at: .peer) {
        try await eventually("a renewal follows the first expiry", within: .seconds(60)) {
          try await Task.sleep(for: .milliseconds(200))
          return try await expiry(of: peer) > first + 15
        }
      }
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "reader").readWhole() }
      #expect(mds.logCount(", expired") + peer.logCount(", expired") == 0)
    }

    @Test("the MDS renews its own certificate, which lists its names and current addresses")
    func serverCertificate() async throws {
      let (cluster, mds) = try await Cluster.startMDS {
        $0.merge("tls: {certificate_lifetime: 12s, names: [nfs.example.org]}")
      }
      let first = try await expiry(of: mds)
      #expect(await verifies("-verify_ip \(mds.node.address)", cluster))
      #expect(await verifies("-verify_hostname nfs.example.org", cluster))
      #expect(await verifies("-verify_ip 192.0.2.9", cluster) == false)
      #expect(await verifies("-tls1_2", cluster) == false)
      try await eventually("the certificate is renewed") { try await expiry(of: mds) > first }
      _ = try await mds.node.run(["ip", "address", "add", "192.0.2.9/32", "dev", "lo"])
      try await eventually("the new address is listed") {
        await verifies("-verify_ip 192.0.2.9", cluster)
      }
    }
  }
}

extension DaemonConfiguration {
  /// Replaces the cluster key with a `tls` section.
  fileprivate mutating func replaceKey(with tls: String) {
    overrides += ["gossip.key_file: null", tls]
  }
}
