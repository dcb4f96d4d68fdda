import Foundation
import InProcessCluster
import NFSv4
import RawNFS

extension InProcessNode {
  /// Connects to the node's NFS port, with a timeout of a minute.
  func nfsConnection(fromReservedPort: Bool = false) throws -> RawConnection {
    let connection = try RawConnection(
      to: address, port: UInt16(port), fromReservedPort: fromReservedPort)
    connection.setTimeout(.seconds(60))
    return connection
  }
}

extension InProcessCluster {
  /// Creates a file below ``directory``, and the directories above it.
  func put(_ bytes: some Sequence<UInt8>, at path: String, mode: mode_t = 0o644) throws {
    let file = URL(filePath: directory.path + "/" + path)
    try FileManager.default.createDirectory(
      at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
    try Data(bytes).write(to: file)
    chmod(file.path, mode)
  }

  /// Opens and closes files until a peer does that without the MDS.
  func warm(_ names: [String], in directory: NfsFh4, by client: RawClient, of peer: InProcessNode)
    throws
  {
    try wait(for: "the peer to answer by itself") {
      try client.attributes(FATTR4.CHANGE, of: directory)
      let before = try peer.counter("mount_forwarded_calls")
      for name in names { try client.close(client.open(name, in: directory)) }
      return try peer.counter("mount_forwarded_calls") == before
    }
  }
}
