import ArgumentParser
import Commands
import Support

/// The `p2pnfs-bench` program.
@main
struct BenchProgram: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "p2pnfs-bench",
    abstract: "Benchmark peer-to-peer NFS on this machine.",
    version: programVersion,
    subcommands: [
      JobsCommand.self, CompareCommand.self, ReadCommand.self, MetaCommand.self, StormCommand.self,
      FaultsCommand.self, FleetCommand.self, SoakCommand.self, ImportCommand.self,
      ModelCommand.self, DatasetCommand.self, FilerCommand.self, DistanceCommand.self,
      SparseCommand.self, ReaderCommand.self, ReplayCommand.self,
      CalibrationCommand.self, AssessCommand.self, CallsCommand.self,
    ])
}
