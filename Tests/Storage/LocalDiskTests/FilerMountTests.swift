import Glibc
import Testing

@testable import Linux
@testable import LocalDisk

@Suite struct FilerMountTests {
  private func mount(_ options: String, at point: String = "/new") throws -> MountInfo {
    let line = "1 0 0:9 / \(point) rw - nfs4 filer:/ rw,\(options)"
    return try #require(MountInfo(line: line.utf8, detailed: 1))
  }

  @Test(
    "the kernel's statistics tell whether a filer delegates timestamps to a mount",
    arguments: [
      ("/new", "4.2", true), ("/old\\040one", "4.2", false), ("/unlisted", "4.2", true),
      ("/unlisted", "4.1", false),
    ])
  func statistics(point: String, version: String, expected: Bool) throws {
    let text = """
      device filer:/ mounted on /old\\040one with fstype nfs4 statvers=1.1
      \tnfsv4:\tbm0=0xfdffbfff,bm1=0x40fdbe3e,bm2=0x60803,acl=0x3,sessions
      device filer:/ mounted on /new with fstype nfs4 statvers=1.1
      \tnfsv4:\tbm0=0xfdffbfff,bm1=0x40fdbe3e,bm2=0x762803,acl=0x3,sessions
      device none mounted on /proc with fstype proc
      """
    let info = try mount("vers=\(version),sec=sys", at: point)
    #expect(info.getsDelegatedTimestamps(statistics: Array(text.utf8)) == expected)
  }

  @Test(
    "a filer that cannot be asked is assumed to hide overwrites",
    arguments: [
      ("vers=3,sec=sys", false), ("vers=4.1,sec=sys,xprtsec=none", false),
      ("vers=3,sec=krb5", true), ("vers=4.1,sec=sys,xprtsec=tls", true),
    ])
  func protected(options: String, isNeeded: Bool) throws {
    #expect(FilerDelegations(try mount(options)).isNeeded == isNeeded)
  }

  @Test(
    "the refusal of an execute-only program is recorded with its reason",
    arguments: ["vers=3,sec=krb5", "vers=4.2,sec=sys,xprtsec=tls"])
  func executeOnly(options: String) throws {
    let programs = ProgramReader(try mount(options))
    #expect(programs.failure == nil)
    #expect(!programs.connect())
    programs.expire()
    #expect(programs.failure?.contains("Kerberos or TLS") == true)
  }

  @Test("a remote file gets a new change attribute if only its size changes")
  func growth() throws {
    var status = try Linux.status(of: Linux.open(path: "/proc/self/exe", flags: O_RDONLY))
    let sizes: [UInt64] = Array(0..<5000) + [1 << 30, 1 << 31, 1 << 32, 1 << 40]
    var changes: Set<UInt64> = []
    for size in sizes {
      status.size = size
      changes.insert(RemoteMount.settledChange(of: status))
    }
    #expect(changes.count == sizes.count)
    let second = status.change..<status.change + (1 << 30)
    #expect(changes.allSatisfy { second.contains($0) })
  }
}
