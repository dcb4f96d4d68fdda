import ClusterRPC
import NIOCore
import NIOPosix
import Settings
import Support

/// Tests a node's connectivity on the real network: its key, TCP and UDP to other members, and its
/// own addresses as other members see them. It works whether or not the daemon is running.
public struct ClusterCheck: Sendable {
  /// Maximum number of peers that are asked to connect back to this node.
  private static let witnessLimit = 2
  /// Maximum number of findings about one kind of failure.
  private static let failureLimit = 5
  private static let udpRemedy =
    "allow UDP to this port between all nodes in both directions; until then gossip uses TCP"
  private static let serverIsDown = Finding(
    .advice, "this server cannot be queried, so the network is not tested")

  /// The addresses in `mds`; empty on the metadata server.
  private let servers: [HostPort]
  private let serves: Bool
  private let listen: Endpoint
  private let gossipListen: Endpoint
  private let advertised: [HostPort]
  private let values: [String: String]

  /// - Parameter values: the node's settings by key, as `NodeSettings.values` or the admin API
  ///   give them.
  /// - Returns: nil for a node with neither a cluster key nor a site certificate.
  public init?(values: [String: String]) {
    guard values["gossip.key_file"] != nil || values["tls.cert_file"] != nil,
      let listen = values["listen"].flatMap({ Endpoint($0) }),
      let gossipListen = values["gossip.listen"].flatMap({ Endpoint($0) })
    else { return nil }
    self.values = values
    self.listen = listen
    self.gossipListen = gossipListen
    servers = (values["mds"] ?? "").split { $0 == "," || $0 == " " }
      .compactMap { Endpoint(String($0)) }.map { HostPort(host: $0.host, port: $0.port) }
    serves = values["serve"] != "false"
    let list = servers.isEmpty ? "" : values["advertise"] ?? ""
    advertised = list.dropFirst().dropLast().split { $0 == "," || $0 == " " }
      .compactMap { AdvertisedAddress(String($0)) }
      .map { HostPort(host: "\($0.address)", port: $0.port ?? listen.port) }
  }

  /// Runs the tests, which takes a few seconds where packets are dropped.
  public func findings() async -> [Finding] {
    guard servers.count > 1 else { return await examine(mds: servers.first) }
    var leader: HostPort?
    var others: [Finding] = []
    for server in servers {
      do throws(ConnectionFault) {
        try await Prober(group: MultiThreadedEventLoopGroup.singleton).ping(server)
        leader = leader ?? server
      } catch {
        others.append(
          error == .refused
            ? Finding(.good, "the metadata server \(server) has its port closed, as a standby does")
            : Finding(
              .advice, "this peer could not follow a failover to \(server): \(error.text)",
              remedy: "check that the host is up and that firewalls allow TCP"))
      }
    }
    guard let leader else {
      let finding = Finding(
        .bad, "none of the metadata servers in 'mds' serves",
        remedy: "run p2pnfs status on them, and check that etcd has a quorum")
      return others + [finding]
    }
    return await others + examine(mds: leader)
  }

  /// - Parameter mds: the metadata server that serves; nil if this node is one itself.
  private func examine(mds: HostPort?) async -> [Finding] {
    let identity: IdentityCheck
    do {
      identity = try IdentityCheck(values: values)
    } catch {
      let finding = Finding(
        .advice, "the cluster's network is not tested: \(error)", remedy: "run this command as root"
      )
      let server = mds.map { Endpoint(host: $0.host, port: $0.port) }
      return [finding] + (server.map { [Sockets.reach($0, "the metadata server (mds)")] } ?? [])
    }
    if let expired = identity.expiredCertificate { return [expired] }
    let loopback = listen.host.contains(":") ? "::1" : "127.0.0.1"
    let local = HostPort(host: listen.isEverywhere ? loopback : listen.host, port: listen.port)
    do throws(ConnectionFault) {
      let (findings, access) = try await identity.authenticate(at: mds ?? local)
      guard let access else { return findings }
      let daemon = try? await access.prober.members(at: local).reply
      guard let mds else { return await findings + examineServer(daemon, access.prober) }
      return await findings + examinePeer(daemon, mds: mds, access.prober, keys: access.gossipKeys)
    } catch {
      return [mds.map { Self.finding(error, ofServer: $0) } ?? Self.serverIsDown]
    }
  }

  // MARK: Roles

  private func examineServer(_ daemon: MembersReply?, _ prober: Prober) async -> [Finding] {
    guard let daemon else { return [Self.serverIsDown] }
    guard let local = daemon.local, !daemon.members.isEmpty else {
      return [Finding(.good, "no peer has joined this server, so the network is not tested")]
    }
    let (findings, reached) = await testPeers(daemon.members, prober)
    let request = ProbeRequest(tcp: [local.service], udp: local.gossip)
    return await findings
      + testInbound(request, expecting: daemon.id, from: Self.witnesses(reached), prober)
  }

  private func examinePeer(
    _ daemon: MembersReply?, mds: HostPort, _ prober: Prober, keys: [[UInt8]]
  ) async -> [Finding] {
    let server: (reply: MembersReply, local: String?, remote: String?)
    do throws(ConnectionFault) {
      server = try await prober.members(at: mds)
    } catch {
      return [Self.finding(error, ofServer: mds)]
    }
    var findings = [Finding(.good, "the metadata server \(mds) accepts this node as a member")]
    do throws(ConnectionFault) {
      _ = try await prober.clientStatus(at: mds)
    } catch {
      // CLIENT_STATUS needs no authentication, so the MDS must have refused this node's address.
      if error == .wrongKey {
        findings.append(
          Finding(
            .bad, "no export of the metadata server \(mds) admits this node, so it cannot register",
            remedy: "add this node's address to 'clients' of the exports, and reload the server"))
      }
    }
    guard serves else { return findings }
    let localHost = listen.isEverywhere ? server.local ?? listen.host : listen.host
    let addresses =
      advertised.isEmpty
      ? [daemon?.local?.service ?? HostPort(host: localHost, port: listen.port)] : advertised
    let nearServer = addresses.first { $0.host == localHost } ?? addresses[0]
    let gossipHost = gossipListen.isEverywhere ? nearServer.host : gossipListen.host
    let gossip = daemon?.local?.gossip ?? HostPort(host: gossipHost, port: gossipListen.port)
    let others = server.reply.members.filter {
      $0.id != daemon?.id && !addresses.contains($0.service)
    }
    async let serverFindings = testServer(server.reply.local, reachedAt: server.remote, prober)
    let (peerFindings, reached) = await testPeers(others, prober)
    findings += await serverFindings

    // Ports that no daemon has opened yet are opened here, so that firewalls can be tested early.
    var stopListening: (@Sendable () async -> Void)?
    if daemon == nil, listen.port != 0 {
      stopListening = await prober.standIn(at: HostPort(host: listen.host, port: listen.port))
    }
    var responder: (any Channel)?
    if daemon?.local == nil, gossipListen.port != 0 {
      responder = try? await GossipEcho.respond(
        host: gossip.endpoint?.bindHost(configured: gossipListen.host) ?? gossipListen.host,
        port: gossipListen.port, keys: keys,
        group: MultiThreadedEventLoopGroup.singleton)
    }
    let request = ProbeRequest(
      tcp: addresses.filter { $0.endpoint != nil }, udp: gossip.endpoint == nil ? nil : gossip)
    findings += await testInbound(
      request, expecting: stopListening == nil ? daemon?.id : prober.id,
      from: [("the metadata server", mds)] + Self.witnesses(reached), prober)
    await stopListening?()
    try? await responder?.close()
    return findings + peerFindings
  }

  private static func finding(_ fault: ConnectionFault, ofServer mds: HostPort) -> Finding {
    Finding(
      .bad, "the metadata server \(mds) cannot be used: \(fault.text)",
      remedy: fault.remedy
        ?? "check that it is running, that the key 'mds' has its address, and that firewalls "
        + "allow TCP to port \(mds.port)")
  }

  // MARK: From this node to others

  /// Tests the addresses that the metadata server announces in gossip.
  private func testServer(
    _ server: MembersReply.Entry?, reachedAt host: String?, _ prober: Prober
  ) async -> [Finding] {
    guard let server else {
      return [Finding(.good, "the metadata server starts to gossip when the first peer registers")]
    }
    let reply = await prober.perform(ProbeRequest(tcp: [server.service], udp: server.gossip))
    let isServiceReached = reply.tcp == [.reached(member: server.id)]
    if !isServiceReached || reply.udp != true && server.gossip.host != host {
      let address = isServiceReached ? "UDP \(server.gossip)" : "TCP \(server.service)"
      return [
        Finding(
          .bad,
          "the metadata server announces \(address), which does not lead to it from here; "
            + "this node reaches it at \(host ?? "another address")",
          remedy: "behind NAT, set 'advertise' on the metadata server and forward both ports")
      ]
    }
    return [
      reply.udp == true
        ? Finding(.good, "UDP gossip to the metadata server at \(server.gossip) works")
        : Finding(
          .bad, "UDP gossip to the metadata server at \(server.gossip) gets no reply",
          remedy: Self.udpRemedy)
    ]
  }

  /// - Returns: also the peers that TCP reached.
  private func testPeers(
    _ members: [MembersReply.Entry], _ prober: Prober
  ) async -> (findings: [Finding], reached: [MembersReply.Entry]) {
    let peers = members.filter(\.isPeer).prefix(MembersReply.memberLimit)
      .sorted { $0.service.description < $1.service.description }
    guard !peers.isEmpty else { return ([], []) }
    let replies = await peers.concurrentMap { peer in
      await prober.perform(ProbeRequest(tcp: [peer.service], udp: peer.gossip))
    }
    var reached: [MembersReply.Entry] = []
    var tcp: [Finding] = []
    var udp: [Finding] = []
    for (peer, reply) in zip(peers, replies) {
      if let reason = Self.failure(reply.tcp.first, expecting: peer.id) {
        tcp.append(
          Finding(
            .bad, "TCP to the peer \(peer.name) at \(peer.service) fails: \(reason)",
            remedy: reply.tcp.first?.remedy
              ?? "allow TCP to this port between all nodes, and check 'advertise' on that peer"))
      } else {
        reached.append(peer)
      }
      if reply.udp != true {
        udp.append(
          Finding(
            .bad, "UDP gossip to the peer \(peer.name) at \(peer.gossip) gets no reply",
            remedy: Self.udpRemedy))
      }
    }
    let findings = [("TCP", tcp), ("UDP gossip", udp)].flatMap { name, failures -> [Finding] in
      let summary = Finding(
        failures.isEmpty ? .good : .bad,
        "\(name) works to \(peers.count - failures.count) of \(peers.count) peers tested")
      return (1...Self.failureLimit).contains(failures.count)
        ? failures : Array(failures.prefix(Self.failureLimit)) + [summary]
    }
    return (findings, reached)
  }

  // MARK: From others to this node

  private static func witnesses(_ peers: [MembersReply.Entry]) -> [(String, HostPort)] {
    peers.prefix(witnessLimit).map { ("the peer \($0.name)", $0.service) }
  }

  /// Asks other members to connect to this node's addresses.
  /// - Parameter id: the member that should reply there; nil if it is not known.
  private func testInbound(
    _ request: ProbeRequest, expecting id: MemberID?, from witnesses: [(String, HostPort)],
    _ prober: Prober
  ) async -> [Finding] {
    let replies = await witnesses.concurrentMap { try? await prober.probe(request, from: $0.1) }
    var findings: [Finding] = []
    for (name, reply) in zip(witnesses.map(\.0), replies) {
      guard let reply else {
        findings.append(Finding(.advice, "\(name) did not test this node's addresses"))
        continue
      }
      for (index, (address, outcome)) in zip(request.tcp, reply.tcp).enumerated() {
        guard let reason = Self.failure(outcome, expecting: id) else {
          findings.append(Finding(.good, "\(name) reaches this node at TCP \(address)"))
          continue
        }
        // A member needs only one address. The others may be on networks that it does not have.
        let hasOther = reply.tcp.contains { Self.failure($0, expecting: id) == nil }
        let isFault = index == 0 && !(hasOther && Sockets.isLocal(address.host))
        let routeAdvice =
          hasOther
          ? "ignore this if \(name) is not on that network"
          : "if others have no route to \(address.host), set 'advertise'"
        findings.append(
          Finding(
            isFault ? .bad : .advice,
            "\(name) cannot reach this node at its advertised address \(address): \(reason)",
            remedy: outcome.remedy ?? Self.foreignAddressRemedy(address.host)
              ?? "allow incoming TCP to port \(address.port) in this node's firewall and on the "
              + "network; \(routeAdvice)"))
      }
      guard let gossip = request.udp else { continue }
      findings.append(
        reply.udp == true
          ? Finding(.good, "\(name) reaches this node at UDP \(gossip)")
          : Finding(
            .bad, "UDP gossip from \(name) to this node at \(gossip) gets no reply",
            remedy: Self.foreignAddressRemedy(gossip.host) ?? Self.udpRemedy))
    }
    return findings
  }

  /// The remedy for an unreachable advertised address that this machine does not have.
  private static func foreignAddressRemedy(_ host: String) -> String? {
    guard !Sockets.isLocal(host) else { return nil }
    return "\(host) is not an address of this machine: correct or remove 'advertise' and restart "
      + "the daemon; behind NAT, forward the TCP and UDP ports to this node"
  }

  /// Why a probe did not reach the expected member; nil if it did.
  private static func failure(_ outcome: ProbeReply.Outcome?, expecting id: MemberID?) -> String? {
    switch outcome {
    case .reached(let member)?: id == nil || member == id ? nil : "another member replies there"
    case .failed(let fault)?: fault.text
    case nil: "no result"
    }
  }
}

extension ConnectionFault {
  /// The remedy for this fault, or nil if the remedy depends on which test failed.
  var remedy: String? {
    guard self == .largePacketsDropped else { return nil }
    return "use one MTU on both hosts and on the path between them, and do not filter ICMP "
      + "'fragmentation needed' or 'packet too big'"
  }
}

extension ProbeReply.Outcome {
  fileprivate var remedy: String? {
    guard case .failed(let fault) = self else { return nil }
    return fault.remedy
  }
}
