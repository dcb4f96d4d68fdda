import Foundation
import InProcessCluster
import NFSv4
import ONCRPC
import RawNFS
import TestHistory
import TestSupport
import Testing

/// An open keeps its meaning however many other files are or were open.
@Suite(.serialized) struct ManyOpensTests {
  private func withCluster(_ body: (InProcessCluster) throws -> Void) async throws {
    var configuration = InProcessCluster.Configuration(peerCount: 2)
    // The clients do not renew their leases while they wait for their turn.
    configuration.mds = "lease_seconds: 3600"
    configuration.exports = [("env", "env", "access: rw, serve: {metadata: true, private: true}")]
    try await InProcessCluster.with(configuration) { try body($0) }
  }

  private func client(of node: InProcessNode, uid: UInt32 = 4321) throws -> RawClient {
    let client = try RawClient(node.nfsConnection())
    client.credential = AuthsysParms(uid: uid, gid: getegid()).credential
    return client
  }

  /// Returns a directory's filehandle, once the peer opens its file "0" by itself.
  private func warm(_ path: String, on peer: InProcessNode, in cluster: InProcessCluster) throws
    -> NfsFh4
  {
    let client = try client(of: peer)
    let directory = try client.lookup(path)
    try cluster.warm(["0"], in: directory, by: client, of: peer)
    return directory
  }

  /// Renames the file NAME.new over NAME.
  private func replace(
    _ name: String, in directory: NfsFh4, by writer: RawClient, in cluster: InProcessCluster
  ) throws {
    try cluster.wait(for: "the rename") {
      try writer.compound {
        $0.append(PUTFH.self, PUTFH4args(object: directory))
        $0.append(SAVEFH.self, Void4())
        $0.append(RENAME.self, .init(oldname: Array("\(name).new".utf8), newname: Array(name.utf8)))
      }.status == .NFS4_OK
    }
  }

  @Test("open files survive a rename and a chmod after another node has opened and closed many")
  func afterOthers() async throws {
    try await withCluster { cluster in
      let batches = 0..<(TestLength.isLong ? 9 : 1)
      for batch in batches {
        for number in 0..<950 { try cluster.put([1], at: "env/\(batch)/\(number)") }
      }
      for name in ["0", "0.new", "1"] {
        try cluster.put(Data(repeating: UInt8(name.count), count: 600_000), at: "env/kept/" + name)
      }
      let user = try client(of: cluster.peers[0])
      let writer = try client(of: cluster.mds, uid: geteuid())
      func chmod(_ file: RawClient.File) throws {
        var attributes = FileAttributes()
        // As with the kernel's server, a mode that excluded the reader would end its access.
        attributes.mode = 0o444
        let arguments = SETATTR4args(stateid: .anonymous, objAttributes: Fattr4(attributes))
        try cluster.wait(for: "the chmod") {
          try nfsStatus { try writer.perform(SETATTR.self, arguments, on: file.handle) } == .NFS4_OK
        }
      }
      for batch in batches {
        let directory = try warm("env/\(batch)", on: cluster.peers[0], in: cluster)
        let files = try (0..<950).map { try user.open("\($0)", in: directory) }
        // A change makes the peer tell the MDS of its opens.
        try chmod(files[0])
        for file in files { try user.close(file) }
      }
      let reader = try client(of: cluster.peers[1])
      let directory = try warm("env/kept", on: cluster.peers[1], in: cluster)
      let files = try ["0", "1"].map { try reader.open($0, in: directory) }
      try replace("0", in: directory, by: writer, in: cluster)
      try chmod(files[1])
      // The files must outlast every lease on the directory object from which they were opened.
      sleep(TestLength.isLong ? 10 : 0)
      for file in files {
        #expect(throws: Never.self) {
          let bytes = try reader.read(file.handle, file.stateid, offset: 599_999)
          #expect(bytes == [1])
        }
      }
    }
  }

  @Test("many clients with 200 open files each get no error after those files are replaced")
  func replaced() async throws {
    try await withCluster { cluster in
      let clientCount = TestLength.isLong ? 1000 : scaled(2, full: 6)
      // Fifty clients share a directory, because one process has the descriptors of all nodes.
      let paths = (0...(clientCount - 1) / 50).map { "env/\($0)" }
      let names = (0..<200).map(String.init)
      for path in paths {
        for name in names {
          try cluster.put(name.utf8, at: "\(path)/\(name)")
          try cluster.put([], at: "\(path)/\(name).new")
        }
      }
      let directories = try paths.map { try warm($0, on: cluster.peers[0], in: cluster) }
      _ = try warm(paths[0], on: cluster.peers[1], in: cluster)
      let readers = try (0..<clientCount).map { number in
        let reader = try client(of: cluster.peers[number % 2])
        return (reader, try names.map { try reader.open($0, in: directories[number / 50]) })
      }
      let writer = try client(of: cluster.mds, uid: geteuid())
      for directory in directories {
        for name in names { try replace(name, in: directory, by: writer, in: cluster) }
      }
      for (reader, files) in readers {
        for (name, file) in zip(names, files) {
          try #require(try reader.read(file.handle, file.stateid) == Array(name.utf8))
          try reader.close(file)
        }
      }
    }
  }
}
