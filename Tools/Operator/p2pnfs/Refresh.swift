import AdminAPI
import ArgumentParser
import Commands

/// `p2pnfs refresh`
struct Refresh: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Make peers see changes that bypassed the MDS.",
    discussion: """
      Peers answer from what the MDS has last seen for the export's revalidate_seconds. This \
      command ends that time for PATH and everything below it. Unchanged files stay cached. \
      Clients still use their own cached names and attributes, as with any NFS server.

      If PATH is a file, it is read again even if its times are unchanged. Use that after a \
      program on the filer itself has written to it through a mapping.
      """)

  @OptionGroup var node: NodeOption

  @Argument(
    help: ArgumentHelp("The path in an export, such as /data/env for mds:/data.", valueName: "PATH")
  )
  var path: String

  func run() async throws {
    _ = try await node.body { () throws(AdminClient.Failure) in
      try await node.client.post("/v1/refresh?path=\(queryValue(path))", json: [])
    }
    print("refreshed \(path)")
  }
}
