import Glibc
import Support
import Testing

@testable import RPC

@Suite struct DescriptorLimitTests {
  @Test("raise() lifts the soft descriptor limit to the hard limit")
  func raised() {
    var limit = rlimit()
    getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    // Lower the limit by only one, because other tests share this process.
    var lowered = rlimit(rlim_cur: limit.rlim_max - 1, rlim_max: limit.rlim_max)
    setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &lowered)
    let text = (try? WholeFile.read("/proc/sys/fs/file-max")) ?? []
    let host = Int(String(decoding: text.dropLast(), as: UTF8.self)) ?? .max
    #expect(DescriptorLimit.raise() == min(host / 2, Int(clamping: limit.rlim_max)))
  }

  @Test(
    "the connection limit leaves descriptors for files", arguments: [(1024, 512), (20_000, 17_000)])
  func connections(limit: Int, expected: Int) {
    #expect(DescriptorLimit.connections(of: limit) == expected)
  }
}
