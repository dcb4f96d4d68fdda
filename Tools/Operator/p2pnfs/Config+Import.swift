import ArgumentParser
import Commands
import Setup
import Telemetry

extension Config {
  /// `p2pnfs config import`
  struct Import: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Convert a kernel NFS server's exports into a configuration.",
      discussion: """
        Reads FILE, FILE.d/*.exports and nfs.conf, and prints a configuration for the metadata \
        server that gives each client the same access. Differences are listed on standard error, \
        followed by the options that p2pnfs cannot honour. Run it on the NFS server, because it \
        looks up the mounted file systems. The result follows later changes of /etc/exports. The \
        clients of any other file are copied.

          p2pnfs config import /etc/exports --output /etc/p2pnfs/mds.yml
          p2pnfs init

        The exit status is 1 if a file has a syntax error or no export could be converted.
        """)

    private struct Document: Encodable {
      var configuration: String?
      var notes: [ExportsImport.Note]
    }

    @Argument(
      help: ArgumentHelp("A file in the format of exports(5).", valueName: "FILE"),
      completion: .file())
    var file = "/etc/exports"

    @Option(
      name: .shortAndLong,
      help: ArgumentHelp("Write the configuration to a file.", valueName: "FILE"),
      completion: .file())
    var output: String?

    @Option(
      help: ArgumentHelp("The server's nfs.conf(5). (default: /etc/nfs.conf)", valueName: "FILE"),
      completion: .file())
    var nfsConf: String?

    @Option(help: "The TCP port for NFS. Choose another to run beside the kernel's server.")
    var port: UInt16 = 2049

    @Flag(help: "List the clients of /etc/exports in the configuration, instead of following it.")
    var copy = false

    @Flag(help: "Replace an output file that differs, and save it with the suffix .bak.")
    var force = false

    @Flag(help: "Print the configuration and the list of differences as JSON.")
    var json = false

    func validate() throws {
      if json, output != nil { throw ValidationError("give either --json or --output") }
      if port == 0 { throw ValidationError("--port must be between 1 and 65535") }
    }

    func run() throws {
      let result = try ExportsImport(file: file, port: Int(port), settingsFile: nfsConf)
      var configuration = result.configuration
      if !copy, Trial.isExportsFile(file) { try configuration?.follow(Trial.exportsFile) }
      _ = try configuration?.settings()
      if json {
        let document = Document(configuration: configuration?.text, notes: result.notes)
        print(String(decoding: try JSONText.encoded(document, isPretty: true), as: UTF8.self))
      } else {
        for line in result.report { printError(line) }
      }
      guard let converted = configuration else {
        printError("p2pnfs: \(file) has no export that can be converted")
        throw Exit.failed
      }
      if let output {
        if try !converted.write(to: output, force: force) { print("\(output) is up to date.") }
      } else if !json {
        print(converted.text, terminator: "")
      }
    }
  }
}
