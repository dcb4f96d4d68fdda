import ArgumentParser
import CStaticRuntime
import Support

/// The `p2pnfs-tune` program, which tunes load balancing using the same code as the daemons.
@main
struct TuneProgram: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "p2pnfs-tune",
    abstract: "Predict what peers would save, find what limits a cluster, and evaluate settings.",
    version: versionText(glibcMinor: p2pnfs_required_glibc_minor()),
    subcommands: [
      AssessCommand.self, AdviseCommand.self, SimulateCommand.self, FaultsCommand.self,
      RecordCommand.self, ObserveCommand.self, ApplyCommand.self, SweepCommand.self,
      ReportCommand.self,
    ])
}
