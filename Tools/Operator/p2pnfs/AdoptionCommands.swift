import ArgumentParser
import Commands
import Setup

/// `p2pnfs adoption-service`, which p2pnfs-adopt.service runs.
struct AdoptionServiceCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "adoption-service", abstract: "Keep the adopted mounts on their routes.",
    shouldDisplay: false)

  func run() async throws { try await AdoptionService().run() }
}

/// `p2pnfs mount-helper`, which mount.nfs runs on a node with adopted mounts.
struct MountHelperCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "mount-helper", abstract: "Mount or unmount an NFS file system.",
    shouldDisplay: false)

  /// The status with which a helper of mount(8) reports a failure.
  private static let failure: Int32 = 32

  @Argument(help: "The helper's name and its arguments.")
  var words: [String]

  func run() async throws {
    var status: Int32 = Self.failure
    do {
      status = try await MountHelper.run(words)
    } catch {
      printError("\(words[0]): \(error)")
    }
    throw ExitCode(status)
  }
}
