import Glibc

/// The defaults that depend on the size of a node.
public struct NodeSize: Sendable {
  /// This machine. Cgroups are ignored, because a command does not run in that of the peer, which
  /// applies its own limits when it starts.
  public static let local: NodeSize = {
    var system = utsname()
    uname(&system)
    return NodeSize(
      processors: sysconf(Int32(_SC_NPROCESSORS_ONLN)),
      memoryBytes: sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE)),
      kernel: withUnsafeBytes(of: system.release) { String(decoding: $0, as: UTF8.self) })
  }()

  /// The mount option `nconnect`: one connection for every four processors, from 1 to 8. A busy
  /// connection occupies a thread of the peer and one of the kernel, and fetching and using its
  /// data take about two more. The MDS gets as many connections from every node.
  public let connections: Int
  /// `cache.memory_bytes`: a 64th of the memory, in steps of 256 MiB, from 256 MiB to 4 GiB.
  public let cacheMemoryBytes: Int

  /// - Parameter kernel: the release of Linux. Before 5.3, a mount with `nconnect` fails.
  public init(processors: Int, memoryBytes: Int, kernel: String = "5.3") {
    let version = kernel.split { !$0.isNumber }.compactMap { Int($0) }
    connections = version.lexicographicallyPrecedes([5, 3]) ? 1 : min(8, max(1, processors / 4))
    let step = 256 << 20
    cacheMemoryBytes = step * min(16, max(1, (memoryBytes / 64 + step / 2) / step))
  }
}
