import ClusterRPC
import Exports
import Kerberos
import LocalDisk
import NFSServer
import NFSv4
import ONCRPC
import Placement
import RPC
import Settings
import Telemetry

extension MetadataService {
  /// Replies to CLIENT_STATUS, with which `p2pnfs doctor` on a client asks about its own host.
  ///
  /// The caller has no key. It must be admitted by an export, and learns only addresses that
  /// GETDEVICEINFO would give it, the exports that admit it and the problems that concern it.
  func replyWithClientStatus(to call: RPCCall, on connection: RPCConnection) {
    let address = connection.remoteHost
    // `join` writes its mounts from the reply, so it must not lack an export.
    if operations.fileSystem.isLookingUp(address), connection.channel.isActive {
      connection.eventLoop.scheduleTask(in: .milliseconds(20)) {
        self.replyWithClientStatus(to: call, on: connection)
      }
      return
    }
    let exports = operations.fileSystem.exports(for: address)
    guard !exports.isEmpty, let host = IPAddress(bytes: address) else {
      return connection.reply(xid: call.xid, .authError(.AUTH_TOOWEAK))
    }
    let client = operations.selector.location(of: address)
    let (candidates, servers) = operations.withState { ($0.devices.candidates, $0.devices.servers) }
    let dataServers = Ranking.ranked(candidates, for: client, limit: ClientStatus.entryLimit)
      .compactMap { ranked -> HostPort? in
        guard
          let target = servers[ranked.id]?.multipathList(for: address).first.flatMap({ Uaddr($0) }),
          let targetHost = IPAddress(bytes: target.bytes)
        else { return nil }
        return HostPort(host: "\(targetHost)", port: Int(target.port))
      }
    var status = ClientStatus(
      offersLayouts: operations.policy.grantsLayouts, dataServers: dataServers,
      problems: problems.active.filter { $0.mentions(host: "\(host)") },
      exports: exports.map {
        ClientStatus.Export(
          path: $0.pseudo, isWritable: $0.options(at: address).contains { $0.access == .readWrite },
          servesMetadata: $0.servesMetadata)
      })
    if exports.flatMap({ $0.options(at: address) }).contains(where: { $0.flavors != [.sys] }) {
      status.kerberos = .init(
        domain: IDMap.loadedDomain, time: EventLog.wallClock(),
        problems: kerberos.keys.fault.map { [$0.redacted] } ?? [])
    }
    connection.reply(xid: call.xid, .success, results: status.results)
  }
}

extension Problem {
  /// Whether the subject or the detail has the address as a word of its own. An address with a port
  /// does not count, because that is a server.
  fileprivate func mentions(host: String) -> Bool {
    (subject + " " + detail).split { " ,;()".contains($0) }.contains { $0 == host }
  }
}
