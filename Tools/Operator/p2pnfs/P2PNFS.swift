import ArgumentParser
import CStaticRuntime
import Support

/// The administration command-line tool.
@main
struct P2PNFS: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "p2pnfs",
    abstract: "Administer a p2pnfs (peer-to-peer NFS) cluster.",
    discussion: """
      A metadata server (MDS) exports directories over NFSv4.1 and 4.2. Peers on the cluster's \
      nodes cache file data and serve it to clients and to each other. Every node runs p2pnfsd. \
      This tool inspects and controls running nodes and prepares their configuration.

      These commands must be sent to the metadata server: top, peers, clients, map, why, warm, \
      verify, evict, pin, refresh, jobs. Run them as root on the node, or pass a token with \
      --token-file.

      Getting started:
        p2pnfs init                                 # on the server
        p2pnfs join HOST                            # on each node, as init prints it
        p2pnfs peers                                # list the peers that joined
        p2pnfs status                               # show any node's health
        p2pnfs drain --wait                         # before maintenance on a peer

      Exit status: 0 success; 1 failure, or a job did not complete on every peer; 2 node \
      unreachable; 64 usage error; 78 invalid configuration, key or token file.

      Shell completion: p2pnfs --generate-completion-script bash
      """,
    version: versionText(glibcMinor: p2pnfs_required_glibc_minor()),
    subcommands: [AdoptionServiceCommand.self, MountHelperCommand.self],
    groupedSubcommands: [
      CommandGroup(
        name: "Setup",
        subcommands: [InitCommand.self, JoinCommand.self, BypassCommand.self, LeaveCommand.self]),
      CommandGroup(
        name: "Monitoring",
        subcommands: [
          Status.self, Peers.self, Clients.self, Mounts.self, Top.self, Map.self, Why.self,
          DoctorCommand.self,
          SupportBundleCommand.self, BenchCommand.self,
        ]),
      CommandGroup(
        name: "Cache",
        subcommands: [
          Warm.self, Verify.self, Evict.self, Pin.self, Unpin.self, Refresh.self, Jobs.self,
        ]),
      CommandGroup(
        name: "Node", subcommands: [Drain.self, Undrain.self, FailoverCommand.self]),
      CommandGroup(name: "Configuration", subcommands: [Config.self, Key.self, TLS.self]),
    ])
}
