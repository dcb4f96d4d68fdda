import Testing

@testable import RPC

@Suite struct MachineMemoryTests {
  @Test(
    "the lowest limit of the cgroup and its ancestors applies",
    arguments: [
      ("0::/a/b\n", ["a/b/memory.max": "max\n", "a/memory.max": "4096\n"], 4096),
      ("0::/a\n", ["a/memory.max": "4096\n", "a/memory.high": "1024\n"], 1024),
      ("0::/\n", ["memory.max": "2048\n"], 2048),
      ("3:cpu:/b\n2:memory:/a\n", ["memory/a/memory.limit_in_bytes": "512\n"], 512),
      ("0::/a\n", ["a/memory.max": "max\n"], nil),
    ] as [(String, [String: String], Int?)])
  func cgroup(membership: String, files: [String: String], limit: Int?) {
    let found = MachineMemory.cgroupLimit {
      $0 == "/proc/self/cgroup" ? membership : files[String($0.dropFirst("/sys/fs/cgroup/".count))]
    }
    #expect(found == limit)
  }
}
