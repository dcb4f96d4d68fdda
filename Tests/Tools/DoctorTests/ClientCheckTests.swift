import ClusterRPC
import TestSupport
import Testing

@testable import Doctor

@Suite struct ClientCheckTests {
  private static let parameters = "/sys/module/nfs_layout_nfsv41_files/parameters/"

  private func machine(_ files: [String: String]) -> Machine {
    Machine(
      read: { files[$0] },
      list: { directory in
        files.keys.filter { $0.hasPrefix(directory + "/") }
          .map { String($0.dropFirst(directory.count + 1)) }
      })
  }

  @Test("the default timeout for data servers is reported as 12 minutes")
  func defaultTimeout() {
    let finding = ClientCheck.dataServerTimeout(machine([:]))
    #expect(finding.level == .advice && finding.text.contains("12 minutes"))
  }

  @Test("the shipped modprobe.d file is accepted unless it is masked or not yet in effect")
  func shippedTimeout() throws {
    let shipped = try #require(
      Machine.this.read(repositoryRoot + "/Configs/modprobe.d/p2pnfs.conf"))
    let installed = ["/usr/lib/modprobe.d/p2pnfs.conf": shipped]
    func level(_ more: [String: String]) -> Finding.Level {
      ClientCheck.dataServerTimeout(machine(installed.merging(more) { $1 })).level
    }
    #expect(level([:]) == .good)
    #expect(level(["/etc/modprobe.d/p2pnfs.conf": ""]) == .advice)
    #expect(level([Self.parameters + "dataserver_timeo": "600\n"]) == .advice)
  }

  @Test(
    "a layout module that is installed but disabled is bad",
    arguments: [
      ["/etc/modprobe.d/a.conf": "blacklist nfs-layout-nfsv41-files\n"],
      ["/etc/modprobe.d/a.conf": "install nfs_layout_nfsv41_files /bin/false\n"],
      ["/proc/cmdline": "ro modprobe.blacklist=x,nfs_layout_nfsv41_files\n"],
    ])
  func disabledModule(files: [String: String]) {
    let stock = [
      "/proc/sys/kernel/osrelease": "6.1\n",
      "/lib/modules/6.1/modules.dep": "a/nfsv4.ko:\na/nfs_layout_nfsv41_files.ko:\n",
      "/lib/modules/6.1/a/nfsv4.ko": "", "/lib/modules/6.1/a/nfs_layout_nfsv41_files.ko": "",
    ]
    let findings = KernelCheck.findings(machine(stock.merging(files) { $1 }))
    #expect(findings.map(\.level) == [.good, .good, .bad])
  }

  @Test("a default host name is reported unless the client has a unique ID")
  func hostName() {
    let (name, unique) = ("/proc/sys/kernel/hostname", "/sys/fs/nfs/net/nfs_client/identifier")
    let levels = [
      [name: "node7\n"], [name: "localhost\n", unique: "(null)\n"],
      [name: "localhost\n", unique: "5f1c\n"],
    ].map { ClientCheck.identity(machine($0)).level }
    #expect(levels == [.good, .advice, .good])
  }

  @Test("a mount without pNFS is bad only if its server offers layouts")
  func mounts() throws {
    let mounts = NFSMount.all(
      machine([
        "/proc/self/mounts": """
        m:/ /a nfs4 rw,vers=4.2,port=0,clientaddr=10.0.0.9,addr=10.0.0.1 0 0
        m:/ /b nfs4 rw,vers=4.1,port=2050,addr=fd00::1 0 0
        m:/ /c nfs rw,vers=3,addr=10.0.0.1 0 0
        """,
        "/proc/self/mountstats": """
        device m:/ mounted on /a with fstype nfs4 statvers=1.1
        \tnfsv4:\tbm0=0x1,acl=0x0,sessions,pnfs=LAYOUT_NFSV4_1_FILES,lease_time=90
        device m:/ mounted on /b with fstype nfs4 statvers=1.1
        \tnfsv4:\tbm0=0x1,acl=0x0,sessions,pnfs=not configured,lease_time=90
        """,
      ]))
    #expect(mounts.map(\.server.description) == ["10.0.0.1:2049", "[fd00::1]:2050"])
    #expect(mounts.map(\.layoutType) == ["LAYOUT_NFSV4_1_FILES", nil])
    let plain = try #require(mounts.last)
    let statuses: [Result<ClientStatus, ConnectionFault>] = [
      .success(ClientStatus(offersLayouts: true, dataServers: [], problems: [])),
      .success(ClientStatus(offersLayouts: false, dataServers: [], problems: [])),
      .failure(.notMember),
    ]
    let levels = statuses.map { MountCheck.finding(for: plain, $0).level }
    #expect(levels == [.bad, .advice, .good])
  }

  @Test("a mount of an export with serve.metadata is reported if it is at the MDS")
  func unreferred() {
    let paths = ["/env", "/env/lib", "/.direct/env", "/", "/envs"]
    let table =
      paths.map { "[fd00::1]:\($0) /m\($0) nfs4 ro,vers=4.2,addr=fd00::1 0 0\n" }.joined()
      + "[fd00::1]:/env /k nfs4 ro,vers=4.2,sec=krb5p,addr=fd00::1 0 0\n"
    let exports = ["/env", "/envs"].map {
      ClientStatus.Export(path: $0, isWritable: false, servesMetadata: $0 == "/env")
    }
    let status = ClientStatus(offersLayouts: true, dataServers: [], problems: [], exports: exports)
    let reported = NFSMount.all(machine(["/proc/self/mounts": table]))
      .filter { MountCheck.unreferred($0, status) != nil }
    #expect(reported.map(\.path) == ["/env", "/env/lib", "/.direct/env"])
  }

  @Test("the servers that the kernel has sessions with are read for both address families")
  func servers() {
    let text = """
      NV SERVER   PORT USE HOSTNAME
      v4 0a4d0002  801   1 10.77.0.2
      v4 fd000000000000000000000000000007  802   1 fd00::7
      v3 0a4d0003  801   1 filer
      """
    let servers = NFSMount.connectedServers(machine(["/proc/fs/nfsfs/servers": text]))
    #expect(servers.map(\.description) == ["10.77.0.2:2049", "[fd00::7]:2050"])
  }
}
