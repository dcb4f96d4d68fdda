import Settings
import Testing

@Suite struct NodeSizeTests {
  @Test(
    "connections and memory grow with the node, within bounds",
    arguments: [
      (1, 1, 1, 256), (4, 15, 1, 256), (16, 62, 4, 1024), (64, 251, 8, 4096), (384, 2048, 8, 4096),
    ])
  func sizes(processors: Int, memoryGiB: Int, connections: Int, cacheMiB: Int) {
    let size = NodeSize(processors: processors, memoryBytes: memoryGiB << 30)
    #expect(size.connections == connections)
    #expect(size.cacheMemoryBytes == cacheMiB << 20)
  }

  @Test(
    "a kernel without nconnect gets one connection",
    arguments: [("4.19.0-27-amd64", 1), ("5.2.21", 1), ("5.10.0", 8), ("6.1.0-rc1", 8)])
  func kernel(release: String, connections: Int) {
    #expect(NodeSize(processors: 64, memoryBytes: 0, kernel: release).connections == connections)
  }
}
