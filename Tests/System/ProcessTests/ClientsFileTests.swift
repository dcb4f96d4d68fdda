import Foundation
import Lab
import LabTraits
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Clients from an exports file", .timeLimit(.minutes(2)))
  struct ClientsFileTests {
    @Test("an export follows its file, and its clients wait while that is unusable")
    func following() async throws {
      let cluster = try await Cluster.create()
      let file = cluster.directory + "/exports"
      func write(_ clients: String) throws {
        try cluster.write("\(cluster.exportPath) \(clients)\r\n", to: file)
      }
      try write("\(cluster.stranger.address)(rw)")
      let mds = try await cluster.mds.start {
        $0.export.overrides = ["{clients_from: \(file), clients: null, access: null, squash: null}"]
      }
      let handle = try await cluster.stranger.inside {
        try RawClient(to: cluster.mdsNode.address).lookup("small")
      }
      func waitFor(_ status: Nfsstat4) async throws {
        try await eventually("a read gives \(status)") {
          try await cluster.stranger.inside {
            try nfsStatus {
              _ = try RawClient(to: cluster.mdsNode.address).read(
                handle, .anonymous, offset: 0, count: 1)
            }
          } == status
        }
      }
      try await waitFor(.NFS4_OK)
      try write("192.0.2.1(rw)")
      try await waitFor(.NFS4ERR_ACCESS)
      try write("*(rw, all_squash)")
      try await mds.waitFor("clients_file_unusable")
      try write("*(ro)")
      try await waitFor(.NFS4_OK)
      try await mds.waitFor("clients_file_unusable", isListed: false)
      // The server cannot add this export, which must not keep the former clients in force.
      try write("192.0.2.1(ro)\n\(cluster.exportPath)/none/../a *(ro)")
      try await waitFor(.NFS4ERR_DELAY)
      for text in ["", "/mistyped *(ro)"] {
        try cluster.write(text, to: file)
        try await eventually("the problem is named") {
          try await mds.problems("clients_file_unusable").contains {
            $0.detail.contains(text.isEmpty ? "is empty" : "admits no host")
          }
        }
      }
    }
  }
}
