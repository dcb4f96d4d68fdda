import ArgumentParser
import Commands

/// `p2pnfs bench`
struct BenchCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "bench",
    abstract: "Measure a server's throughput and latency from this machine.",
    discussion: """
      The target is the metadata server or any other NFSv4.1 server. Paths are relative to the \
      server's root, as clients see them. Use --route layout to measure a peer, because peers \
      serve only files that the metadata server has granted. Without --rate, the benchmark \
      saturates the server and slows down its other clients. Only 'meta --kind create' writes.

        p2pnfs bench read mds.example images/a.img                  # from the metadata server
        p2pnfs bench read mds.example images/a.img --route layout   # from this machine's peer
        p2pnfs bench read mds.example images/a.img --size 4KiB --access random --rate 1000
        p2pnfs bench meta mds.example images --kind open
      """,
    subcommands: [ReadCommand.self, MetaCommand.self])
}
