import Glibc
import Testing

@testable import Linux
@testable import LocalDisk

@Suite struct RemoteMountTests {
  private func mount(_ magic: UInt64, _ type: String, root: FileStatus) throws -> RemoteMount {
    let line = "1 0 0:1 / /m rw - \(type) a rw"
    let traits = FileSystemTraits(magic: magic, mount: MountInfo(line: line.utf8, detailed: 1))
    return RemoteMount(traits, root: root, lifetime: .seconds(10))
  }

  @Test(
    "versions expire until a file shows a real ctime, which vouches only for files like it",
    arguments: [
      (UInt64(0x6573_5546), "fuse.bindfs", false), (0x6573_5546, "fuse.mergerfs", true),
      (0xfe53_4d42, "cifs", true), (0x4d44, "vfat", true),
    ])
  func expiry(magic: UInt64, type: String, isForGood: Bool) throws {
    var status = try Linux.status(of: Linux.open(path: "/proc/self/exe", flags: O_RDONLY))
    status.mtime = status.ctime
    let mount = try mount(magic, type, root: status)
    func versionCount() -> Int {
      Set((100..<130).map { mount.settledChange(of: status, now: ($0, 0)) }).count
    }
    #expect(versionCount() == 3)
    mount.setLifetime(.zero)
    #expect(versionCount() == 30)
    var restored = status
    restored.mtime.seconds -= 1
    #expect(mount.expires(restored) == (type == "vfat"))
    #expect(versionCount() == (isForGood ? 30 : 1))
  }

  @Test("a remote file gets a new change attribute if only its size changes")
  func growth() throws {
    var status = try Linux.status(of: Linux.open(path: "/proc/self/exe", flags: O_RDONLY))
    let mount = try mount(0x00c3_6400, "ceph", root: status)
    let sizes: [UInt64] = Array(0..<5000) + [1 << 30, 1 << 31, 1 << 32, 1 << 40]
    var changes: Set<UInt64> = []
    for size in sizes {
      status.size = size
      changes.insert(mount.settledChange(of: status, now: (100, 0)))
    }
    #expect(changes.count == sizes.count)
    let second = status.change..<status.change + (1 << 30)
    #expect(changes.allSatisfy { second.contains($0) })
  }
}
