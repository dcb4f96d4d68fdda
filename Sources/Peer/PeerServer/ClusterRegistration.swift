import AdminAPI
import ClusterNode
import ClusterRPC
import Dispatch
import Glibc
import GossipCipher
import Membership
import NFSv4
import NIOCore
import PeerCache
import PeerNFS
import RPC
import Settings
import Support
import Swarm
import Synchronization

/// Joins a peer to the cluster. The peer starts gossip on the address from which it reaches the
/// MDS, registers with the MDS, and receives its seed members and locality in the reply.
struct ClusterRegistration: Sendable {
  let settings: PeerSettings
  let member: MemberID
  let name: String
  let boot: UInt64
  let serverOwner: ServerOwner4
  let gossip: ClusterGossip
  let exchange: BlockExchange
  let listening: @Sendable () -> SocketAddress?
  let announcement = Announcement()

  /// The latest assignment from the MDS to this peer.
  final class Announcement: Sendable {
    struct Values: Equatable {
      /// Nil before the first registration.
      var locality: Locality?
      /// The address for gossip, which the MDS has to reach too.
      var addressIndex = 0
    }

    let values = Mutex(Values())
  }

  /// Returns the REGISTER_DS arguments. The first call also starts gossip.
  func arguments(on connection: RPCConnection) async throws -> REGISTER_DS4args {
    let addresses = PeerAddresses.choose(
      advertised: settings.advertise, listening: listening(), local: connection.localAddress)
    let locality = Locality(
      zone: settings.locality.zone, rack: settings.locality.rack, node: settings.locality.node)
    let assigned = announcement.values.withLock { $0.locality }
    guard let record = record(addresses, connection, assigned ?? locality) else {
      throw ConnectionFailure.noReply("this host has no address that other members can use")
    }
    let endpoint: GossipEndpoint
    do {
      endpoint = try await gossip.announce(record)
    } catch let error as IOError {
      throw ConnectionFailure.noGossip(
        "\(settings.gossip.listen): \(String(cString: strerror(error.errnoCode)))")
    }
    let text = { (text: String?) in
      Array((text ?? "").utf8.prefix(REGISTER_DS4args.nameLimitBytes))
    }
    let local = Uaddr(host: endpoint.address, port: endpoint.port)?.netaddr
    return REGISTER_DS4args(
      verifier: boot, flags: .READ_ONLY, addrs: addresses, serverOwner: serverOwner,
      serverScope: Array("p2pnfs".utf8), minorversions: 0b110, maxread: 1 << 20, weight: 0,
      name: text(name), zone: text(locality.zone), rack: text(locality.rack),
      node: text(locality.node),
      member: member.rawValue, gossip: local ?? Netaddr4(netid: Netaddr4.tcp, addr: []))
  }

  /// Applies a successful registration: the key for block signatures, the seed members and this
  /// peer's locality.
  func registered(_ reply: REGISTER_DS4resok, on connection: RPCConnection) async {
    exchange.setSigningKey(reply.signingKey)
    exchange.requester.loans.setSecret(reply.grantKey.isEmpty ? nil : GrantSecret(reply.grantKey))
    let text = { (bytes: [UInt8]) in
      bytes.isEmpty ? nil : String(decoding: bytes, as: UTF8.self)
    }
    let locality = Locality(
      zone: text(reply.zone), rack: text(reply.rack), node: text(reply.node))
    announcement.values.withLock { $0.locality = locality }
    await announce(locality, on: connection)
    let server = connection.remoteHost
    let seeds = reply.seeds.compactMap { seed -> GossipEndpoint? in
      guard let address = Uaddr(seed) else { return nil }
      let isServer = address.host.isUnspecified
      let endpoint = GossipEndpoint(address: isServer ? server : address.host, port: address.port)
      if isServer, let endpoint, let service = connection.remoteAddress.flatMap(GossipEndpoint.init)
      {
        let route = GossipRoute(member: MemberID(reply.member), service: service)
        gossip.setRoute(route, for: endpoint, isOrigin: true)
      }
      return endpoint
    }
    gossip.join(seeds)
    guard !settings.gossip.seeds.isEmpty else { return }
    // The name service may depend on a mount that waits for this registration.
    DispatchQueue.global().async { [gossip, settings] in
      gossip.join(seeds + settings.gossip.seeds.compactMap(Self.endpoint))
    }
  }

  /// Updates the member record when the MDS has reloaded its `localities`, or has verified an
  /// address of this peer other than the announced one.
  func apply(_ assignment: PeerAssignment, on connection: RPCConnection) async {
    let locality = Locality(zone: assignment.zone, rack: assignment.rack, node: assignment.node)
    let hasChanged = announcement.values.withLock { values in
      let previous = values
      values.locality = locality
      values.addressIndex = max(0, assignment.addressIndex ?? previous.addressIndex)
      return values != previous
    }
    if hasChanged { await announce(locality, on: connection) }
  }

  private func announce(_ locality: Locality, on connection: RPCConnection) async {
    exchange.insert(Neighbor(id: member, locality: locality, cacheMiB: settings.cacheMiB))
    let addresses = PeerAddresses.choose(
      advertised: settings.advertise, listening: listening(), local: connection.localAddress)
    if let record = record(addresses, connection, locality) {
      // No error is expected: the socket is already bound, and an earlier record was accepted.
      _ = try? await gossip.announce(record)
    }
  }

  private func record(
    _ addresses: [DsregAddr4], _ connection: RPCConnection, _ locality: Locality
  ) -> MemberRecord? {
    let index = announcement.values.withLock { $0.addressIndex }
    let service = (addresses.dropFirst(index).first ?? addresses.first).flatMap { Uaddr($0.addr) }
    let serviceHost = service?.host ?? connection.localAddress?.hostAddress ?? [127, 0, 0, 1]
    // Gossip uses the NFS address unless gossip.listen names a specific address.
    let listen = try? SocketAddress(
      ipAddress: settings.gossip.listen.host, port: settings.gossip.listen.port)
    let listenHost = listen?.hostAddress ?? .unknown
    let gossipHost = listenHost.isUnspecified ? serviceHost : listenHost
    guard
      let gossip = GossipEndpoint(
        address: gossipHost, port: UInt16(clamping: settings.gossip.listen.port)),
      let endpoint = GossipEndpoint(address: serviceHost, port: service?.port ?? 2049)
    else { return nil }
    var record = MemberRecord(
      id: member, name: name, role: .peer, gossip: gossip, service: endpoint,
      zone: locality.zone, rack: locality.rack, node: locality.node,
      flags: settings.serve ? .serving : [], boot: boot)
    record.cacheMiB = settings.cacheMiB
    if addresses.count > 1 {
      record.advertised = addresses.prefix(MemberRecord.advertisedLimit).compactMap {
        Uaddr($0.addr).flatMap { GossipEndpoint(address: $0.host, port: $0.port) }
      }
    }
    return record
  }

  private static func endpoint(_ seed: Endpoint) -> GossipEndpoint? {
    guard
      let address = try? SocketAddress.makeAddressResolvingHost(seed.host, port: seed.port),
      let host = address.hostAddress
    else { return nil }
    return GossipEndpoint(address: host, port: UInt16(clamping: seed.port))
  }
}

extension PeerSettings {
  /// The peer's weight as the home of blocks.
  fileprivate var cacheMiB: UInt32 { serve ? UInt32(clamping: cache.bytes >> 20) : 0 }
}
