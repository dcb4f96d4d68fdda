import Testing

@testable import Linux
@testable import LocalDisk

@Suite struct FilerEntryTests {
  private func entry(
    _ source: String = "filer:/data", _ options: String = "vers=4.2", directory: String = "/mnt/a b"
  ) throws -> String {
    let line = "1 0 0:9 / /mnt/a\\040b rw - nfs4 \(source) rw,\(options)"
    let mount = try #require(MountInfo(line: line.utf8, detailed: 1))
    return FilerEntry(mount, directory: Array(directory.utf8), pseudo: "/p", hasLocalLocks: false)
      .description
  }

  @Test(
    "the lines name the directory at the filer, in a form that YAML reads as it is",
    arguments: [
      ("filer:/data", "", "filer:/data"), ("filer:/data/", "/x/y", "filer:/data/x/y"),
      ("filer:/", "", "filer:/"), ("10.0.0.1:/", "/x", "10.0.0.1:/x"),
      ("[fd00::1]:/data", "", #""[fd00::1]:/data""#),
      ("filer:/a\\040b", "/ #\"", #""filer:/a b/ #\"""#),
    ])
  func source(source: String, below: String, expected: String) throws {
    let found = try entry(source, directory: "/mnt/a b" + below)
    #expect(found == "'filer: \(expected)', 'filer_version: 4.2', 'pseudo: /p'")
  }

  @Test(
    "the lines keep the mount's version, port and local locks",
    arguments: [
      ("vers=3,port=2049,local_lock=none", "'filer_version: 3', "),
      ("vers=4.1,port=2050", "'filer_version: 4.1', 'filer_port: 2050', "),
      ("vers=3,nolock,local_lock=all", "'filer_version: 3', 'local_locks: true', "),
      ("vers=4.2,proto=rdma,port=20049", "'filer_version: 4.2', "), ("vers=4.0,port=0", ""),
    ])
  func options(options: String, expected: String) throws {
    #expect(try entry("filer:/data", options) == "'filer: filer:/data', \(expected)'pseudo: /p'")
  }

  @Test(
    "the operator is told if the lines would drop the mount's protection",
    arguments: [
      ("sec=krb5p", true), ("sec=sys,xprtsec=tls", true), ("sec=sys,xprtsec=none", false),
    ])
  func protection(options: String, isProtected: Bool) throws {
    #expect(try entry("filer:/data", options).contains("Kerberos or TLS") == isProtected)
  }
}
