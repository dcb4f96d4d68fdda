import AdminAPI
import ArgumentParser
import Commands
import Glibc
import Setup

/// `p2pnfs mounts`
struct Mounts: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "List the mounts that depend on this machine's daemon, and their users.",
    discussion: """
      On a node, it covers all mount namespaces, and also works while a mount does not respond. On \
      a running metadata server, it lists the clients. It prints nothing if there are none.
      """)

  @OptionGroup var node: NodeOption

  @Flag(help: "List only the mounts that block while this node's peer is stopped.")
  var peer = false

  @Flag(help: "Instead, list the mount points in /etc/fstab that name this node's cluster.")
  var fstab = false

  func run() async throws {
    guard geteuid() == 0 else { throw ValidationError("this command must run as root; use sudo") }
    if fstab { return try ClusterMounts(includesMDS: true).listed().forEach { print($0) } }
    // A container or a chroot may see the mounts of a peer that is not its own.
    if PeerSetup.hasJoined {
      let mounts = await ClusterMounts(includesMDS: !peer).withoutOtherServers()
      for line in mounts.describe() { print(line) }
      if let line = await ClusterMounts.describeRemote() { print(line) }
    }
    guard !peer, ServerSetup.isConfigured,
      let reply = try? await node.client.get("/v1/clients"), reply.status == 200
    else { return }
    let clients = try ClientDocument.list(json: reply.body).filter {
      !$0.isPeer && $0.sessions > 0 && $0.leaseSecondsLeft > 0
    }
    for address in Set(clients.map(\.address)).sorted() { print("the mounts of \(address)") }
  }
}
