import ArgumentParser
import CStaticRuntime
import Support

/// The `p2pnfs-tune` program, which tunes load balancing using the same code as the daemons.
@main
struct TuneProgram: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "p2pnfs-tune",
    abstract: "Find what limits a cluster, and evaluate settings before deploying them.",
    version: versionText(glibcMinor: p2pnfs_required_glibc_minor()),
    subcommands: [
      AdviseCommand.self, SimulateCommand.self, ImportCommand.self, FaultsCommand.self,
      CacheCommand.self,
      RecordCommand.self, ObserveCommand.self, ApplyCommand.self, SweepCommand.self,
      ReportCommand.self,
    ])
}
