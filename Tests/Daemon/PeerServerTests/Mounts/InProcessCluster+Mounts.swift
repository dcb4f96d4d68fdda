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
      for name in names { try client.close(client.openFile(name, in: directory)) }
      return try peer.counter("mount_forwarded_calls") == before
    }
  }
}

extension RawClient {
  /// Opens a file for reading in a known directory, as Linux does.
  func openFile(_ name: String, in directory: NfsFh4) throws -> File {
    var results = try compound {
      $0.append(PUTFH.self, PUTFH4args(object: directory))
      $0.append(OPEN.self, opening(name))
      $0.append(GETFH.self, Void4())
    }
    _ = try results.next(PUTFH.self)
    let stateid = try results.next(OPEN.self).stateid
    return (try results.next(GETFH.self).object.detached(), stateid)
  }
}
