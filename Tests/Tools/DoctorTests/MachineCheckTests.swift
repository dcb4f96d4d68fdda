import Testing

@testable import Doctor

@Suite struct MachineCheckTests {
  /// Returns a fake machine with these files and directory listings.
  private func machine(_ files: [String: String], names: [String: [String]] = [:]) -> Machine {
    var files = files
    files["/proc/sys/kernel/osrelease"] = files["/proc/sys/kernel/osrelease"] ?? "6.1.0-9-amd64\n"
    let all = files
    return Machine(read: { all[$0] }, list: { names[$0] ?? [] })
  }

  private static let modules = """
    kernel/fs/nfs/nfsv4.ko.xz: kernel/fs/nfs/nfs.ko.xz
    kernel/fs/nfs/filelayout/nfs_layout_nfsv41_files.ko.xz: kernel/fs/nfs/nfsv4.ko.xz
    """

  @Test("a standard kernel with its modules passes")
  func stock() {
    let folder = "/lib/modules/6.1.0-9-amd64/"
    let findings = KernelCheck.findings(
      machine([
        "\(folder)modules.dep": Self.modules, "\(folder)kernel/fs/nfs/nfsv4.ko.xz": "",
        "\(folder)kernel/fs/nfs/filelayout/nfs_layout_nfsv41_files.ko.xz": "",
      ]))
    #expect(findings.map(\.level) == [.good, .good, .good])
  }

  @Test("a module that modules.dep lists is missing if its file was removed")
  func removedModule() {
    let findings = KernelCheck.findings(
      machine(["/lib/modules/6.1.0-9-amd64/modules.dep": Self.modules]))
    #expect(findings.map(\.level) == [.good, .bad, .bad])
  }

  @Test("the report ends with the faults and prints a shared remedy once")
  func report() {
    let text = Finding.report([
      Finding(.bad, "a", remedy: "fix"), Finding(.good, "b"), Finding(.bad, "c", remedy: "fix"),
    ])
    #expect(text.hasPrefix("ok     b\n\nBAD    a\nBAD    c\n       → fix\n\nFaults found."))
  }

  @Test("a missing layout driver is reported with an install command")
  func noDriver() {
    let findings = KernelCheck.findings(machine(["/proc/modules": "nfsv4 1 2 - Live 0\n"]))
    #expect(findings.map(\.level) == [.good, .good, .bad])
    #expect(findings.last?.remedy?.contains("apt install") == true)
  }

  @Test("a kernel older than 4.18 fails the check")
  func oldKernel() {
    let findings = KernelCheck.findings(machine(["/proc/sys/kernel/osrelease": "4.15.0\n"]))
    #expect(findings.first?.level == .bad)
  }

  @Test("a mount with a non-pNFS version is reported with a mount command")
  func mounts() {
    let mounts = """
      m:/ /a nfs4 rw,vers=4.0,rsize=1 0 0
      m:/ /b nfs4 rw,vers=4.2 0 0
      m:/ /c nfs rw,vers=3 0 0
      /dev/vda / ext4 rw 0 0
      """
    let findings = KernelCheck.findings(machine(["/proc/self/mounts": mounts])).dropFirst(3)
    #expect(findings.map(\.level) == [.advice, .good, .advice])
    #expect(findings.first?.remedy == "mount -t nfs4 -o vers=4.2,nosuid,nodev m:/ /a")
  }

  @Test("jumbo frames are recommended for a fast interface with a small MTU")
  func frames() {
    let base = "/sys/class/net/eth0/"
    let findings = NetworkCheck.findings(
      machine(
        [base + "operstate": "up\n", base + "mtu": "1500\n", base + "speed": "25000\n"],
        names: ["/sys/class/net": ["eth0", "lo"]]))
    #expect(findings.map(\.level) == [.advice])
  }

  @Test("a secret file that the daemon's user does not own is reported")
  func secrets() throws {
    #expect(NodeCheck.otherOwner(of: "/etc/passwd", than: "root") == nil)
    #expect(NodeCheck.otherOwner(of: "/etc/passwd", than: "no such user") == nil)
    let finding = try #require(NodeCheck.otherOwner(of: "/etc/passwd", than: "daemon"))
    #expect(finding.remedy == "chown daemon /etc/passwd")
  }
}
