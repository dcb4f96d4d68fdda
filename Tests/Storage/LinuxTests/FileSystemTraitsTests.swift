import Testing

@testable import Linux

@Suite struct FileSystemTraitsTests {
  private static let fuse: UInt64 = 0x6573_5546

  private func traits(_ magic: UInt64, _ driver: String, options: String = "rw") throws
    -> FileSystemTraits
  {
    let line = "1 0 0:9 / /data rw - \(driver) source \(options)"
    let mount = try #require(MountInfo(line: line.utf8, detailed: 1))
    return FileSystemTraits(magic: magic, mount: mount)
  }

  @Test(
    "files change elsewhere on network file systems, and under FUSE unless it serves an image",
    arguments: [
      (0x00c3_6400, "ceph", true), (1, "lustre", true), (1, "virtiofs", true),
      (fuse, "fuse.sshfs", true),
      (fuse, "fuse.squashfuse", false), (0xef53, "ext4", false), (1, "bcachefs", false),
    ])
  func changedElsewhere(magic: UInt64, driver: String, expected: Bool) throws {
    #expect(try traits(magic, driver).isChangedElsewhere == expected)
  }

  @Test("an NFS mount is recognized by its number or its driver, and an overlay of it is not")
  func filer() throws {
    #expect(FileSystemTraits(magic: 0x6969, mount: nil).isFiler)
    #expect(try traits(1, "nfs").isFiler && traits(1, "nfs4").isFiler)
    #expect(try !traits(0x794c_7630, "overlay", options: "ro,lowerdir=/nfs").isFiler)
  }

  @Test("without a line in mountinfo, only the known local types are trusted")
  func unlisted() {
    #expect(!FileSystemTraits(magic: 0xef53, mount: nil).isChangedElsewhere)
    #expect(FileSystemTraits(magic: 1, mount: nil).isChangedElsewhere)
  }

  @Test("a driver or a mount option can make lookups ignore case")
  func caseFolding() throws {
    #expect(try traits(1, "vfat").caseFolding == .always)
    #expect(try traits(0x2fc1_2fc1, "zfs", options: "rw,caseinsensitive").caseFolding == .always)
    #expect(try traits(0x2fc1_2fc1, "zfs", options: "rw,casesensitive").caseFolding == .never)
  }

  @Test("ext3 has the number of ext4, but not its timestamps")
  func ext3() throws {
    #expect(try traits(0xef53, "ext4").hasMultigrainTimestamps)
    #expect(try !traits(0xef53, "ext3").hasMultigrainTimestamps)
  }
}
