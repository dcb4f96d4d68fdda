import ArgumentParser
import Commands
import Settings

/// `p2pnfs key`
struct Key: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Create or rotate the cluster key.",
    subcommands: [New.self, Rotate.self])

  /// `p2pnfs key new`
  struct New: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Generate a new cluster key or admin token.",
      discussion: """
        Writes 32 random bytes in base64 to standard output, or to a new file that only its owner \
        can read. For a cluster key, copy the file to every node and set gossip.key_file to its \
        path. For an admin token (admin.token_file), generate a separate file.
        """)

    @Option(
      name: .shortAndLong,
      help: ArgumentHelp(
        "Write to a new file with mode 0600. An existing file is never overwritten.",
        valueName: "FILE"), completion: .file())
    var output: String?

    func run() throws {
      guard let output else {
        print(KeyFile.newKey())
        return
      }
      do throws(ConfigurationError) {
        try KeyFile.create(file: output)
      } catch {
        printError("p2pnfs: cannot write the key: \(error)")
        throw Exit.failed
      }
      print(
        "\(output): key created. Keep it secret. If it is the cluster key, copy it to all nodes.")
    }
  }

  /// `p2pnfs key rotate`
  struct Rotate: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Rotate the cluster key in three steps, without downtime.",
      discussion: """
        Run each step on one node. Before the next step, copy the key file to all other nodes and \
        reload every daemon (systemctl reload, or SIGHUP).

          p2pnfs key rotate add     # accept a new key, but do not use it yet
          p2pnfs key rotate use     # use the new key and keep accepting the old one
          p2pnfs key rotate drop    # remove the old key

        When the metadata server loads the last step, it shuts out every node that has only the \
        old key. Such a node returns as soon as it has the new one, unless it was revoked.

        Each step prints what to do next and fails if it is run out of order.
        """)

    @Argument(help: "The step: add, use or drop.")
    var step: KeyFile.RotationStep

    @Option(
      help: ArgumentHelp("The key file (gossip.key_file).", valueName: "FILE"),
      completion: .file())
    var file = "/etc/p2pnfs/key"

    func run() throws {
      do throws(ConfigurationError) {
        try KeyFile.rotate(file: file, step)
      } catch {
        printError("\(error)")
        throw Exit.configuration
      }
      let all = "Copy \(file) to every node and reload every daemon"
      switch step {
      case .add: print("A new key was added. \(all), then: p2pnfs key rotate use")
      case .use: print("The new key is now active. \(all), then: p2pnfs key rotate drop")
      case .drop: print("The old key was removed. \(all) to finish the rotation.")
      }
    }
  }
}

extension KeyFile.RotationStep: ExpressibleByArgument {}
