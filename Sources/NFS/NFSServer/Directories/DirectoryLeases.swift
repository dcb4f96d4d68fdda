import NFSv4
import VFS

/// The leases under which peers reply from directory objects.
public final class DirectoryLeases<FileSystem: VirtualFileSystem>: Sendable {
  /// Whether a peer holds a valid lease and accepts new mounts. Never blocks.
  public func acceptsMounts(_ clientid: Clientid4) -> Bool { false }
}
