import AdminAPI
import ArgumentParser
import Commands
import Glibc
import NodeIdentity
import Settings
import Setup
import Support
import Telemetry

/// `p2pnfs config`
struct Config: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Validate, explain, compare and import configuration files.",
    subcommands: [Check.self, Explain.self, Diff.self, Example.self, Defaults.self, Import.self])

  /// Loads a configuration file. If it is invalid, prints every problem and exits.
  private static func load(_ file: String) throws -> NodeSettings {
    do throws(ConfigurationError) {
      return try NodeSettings.load(file: file)
    } catch {
      printError("\(error)")
      throw Exit.configuration
    }
  }

  /// `p2pnfs config check`
  struct Check: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Validate a configuration file and report all of its problems.",
      discussion: """
        Prints one line per problem, with its file, line and key, and exits with status 78 if \
        there are any. The key, token and certificate files are also checked if they \
        exist on this machine. A missing export directory is reported but is not an error, because \
        its file system may be mounted later.
        """)

    @Argument(
      help: ArgumentHelp("The YAML file given to p2pnfsd --config.", valueName: "FILE"),
      completion: .file())
    var file: String

    func run() throws {
      let settings = try Config.load(file)
      do {
        let secrets = [settings.keyFile].compactMap(\.self) + settings.admin.files
        if let keyFile = settings.keyFile, KeyFile.exists(file: keyFile) {
          _ = try KeyFile.load(file: keyFile)
        }
        for tokenFile in settings.admin.tokenFiles where KeyFile.exists(file: tokenFile) {
          _ = try TokenFile.load(file: tokenFile)
        }
        if let tls = settings.admin.tls, KeyFile.exists(file: tls.keyFile) {
          _ = try AdminTLS(certificateFile: tls.certificateFile, keyFile: tls.keyFile)
        }
        let certificates = settings.tls.files.paths
        let credentials = NodeCredentials()
        if certificates.allSatisfy({ KeyFile.exists(file: $0) }) {
          try credentials.load(settings.tls.files, role: settings.role)
        }
        print("\(file): valid (\(settings.summary))")
        if credentials.certificate?.isExpired == true {
          print("warning: the certificate in tls.cert_file has expired; other nodes will refuse it")
        }
        for secret in secrets + certificates where !KeyFile.exists(file: secret) {
          print("not checked: \(secret) does not exist on this machine")
        }
        guard case .mds(let server) = settings else { return }
        for file in Set(server.exports.compactMap(\.clientsFile)).sorted() {
          do throws(ConfigurationError) {
            _ = try ExportsFile.followed(file).entries()
          } catch {
            print("warning: clients_from cannot be used on this machine: \(error)")
          }
        }
        for export in server.exports where export.filer == nil && access(export.path, F_OK) != 0 {
          print(
            "warning: export \(export.path) does not exist on this machine, so it cannot be served")
        }
        for export in server.exports where export.filer == nil && access(export.path, X_OK) == 0 {
          for pattern in export.serve.exclude {
            let exists = pattern.topNames?.contains { access(export.path + "/" + $0, F_OK) == 0 }
            guard exists == false else { continue }
            print(
              "warning: '\(pattern)' excludes nothing in \(export.path), to which it is relative")
          }
        }
      } catch {
        printError("\(error)")
        throw Exit.configuration
      }
    }
  }

  /// `p2pnfs config explain`
  struct Explain: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Describe a configuration key: its meaning, unit, range and default.",
      discussion: """
        Example: p2pnfs config explain cache.bytes. A partial name such as 'listen' describes \
        every key that contains it. Without an argument, the command lists all keys.
        """)

    @Argument(help: ArgumentHelp("A configuration key, or part of one.", valueName: "KEY"))
    var key: String?

    func run() throws {
      let entries = ConfigurationGuide.all
      guard let key else {
        print(entries.map { "\($0.role)  \($0.key)" }.joined(separator: "\n"))
        return
      }
      let exact = entries.filter { $0.key == key }
      let named = exact.isEmpty ? entries.filter { $0.key.contains(key) } : exact
      let found = named.isEmpty ? entries.filter { $0.text.contains(key) } : named
      guard !found.isEmpty else {
        printError("p2pnfs: no key matches '\(key)'; run 'p2pnfs config explain' to list all keys")
        throw Exit.failed
      }
      print(
        found.map { "\($0.key) (role: \($0.role))\n\($0.text)" }.joined(separator: "\n\n"))
    }
  }

  /// `p2pnfs config diff`
  struct Diff: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Compare two configurations, including their default values.",
      discussion: """
        Compares two files, or compares one file with the running node to show what a restart \
        would change. Lines that start with - belong to the first file or the running node, and \
        lines that start with + belong to the other configuration. A policy set by "p2pnfs-tune \
        apply" is not included; "p2pnfs status" shows it.

        The exit status is 0 if the configurations are the same and 1 if they differ.
        """)

    @OptionGroup var node: NodeOption

    @Argument(
      help: ArgumentHelp("A configuration file.", valueName: "FILE"), completion: .file())
    var file: String

    @Argument(
      help: ArgumentHelp(
        "A second file. (default: compare with the running node)", valueName: "OTHER"),
      completion: .file())
    var other: String?

    func run() async throws {
      let first = try Config.load(file).values
      let (before, after): ([String: String], [String: String])
      if let other {
        before = first
        after = try Config.load(other).values
      } else {
        let running = try await node.get("/v1/settings") {
          try JSONText.decoded([String: String].self, from: $0)
        }
        before = running
        after = first
      }
      let keys = Set(before.keys).union(after.keys).sorted().filter { before[$0] != after[$0] }
      for key in keys {
        if let value = before[key] { print("- \(key): \(value)") }
        if let value = after[key] { print("+ \(key): \(value)") }
      }
      if !keys.isEmpty { throw Exit.failed }
    }
  }

  /// `p2pnfs config defaults`
  struct Defaults: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Print the defaults that depend on this machine's size, as YAML.",
      discussion: "nconnect is a mount option, and cache.memory_bytes is a key of peer.yml.")

    func run() {
      print("nconnect: \(NodeSize.local.connections)")
      print("cache.memory_bytes: \(ByteSize(bytes: NodeSize.local.cacheMemoryBytes))")
    }
  }

  /// `p2pnfs config example`
  struct Example: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Print an example configuration with the keys that most sites set.")

    @Argument(help: "The role: mds or peer.")
    var role: ConfigurationGuide.Role

    @Flag(help: "Include every key, with its description and default.")
    var all = false

    func run() { print(all ? role.reference : role.example, terminator: "") }
  }
}

extension ConfigurationGuide.Role: ExpressibleByArgument {}
