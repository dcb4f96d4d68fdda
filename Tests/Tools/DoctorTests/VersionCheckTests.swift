import Testing

@testable import Doctor

@Suite struct VersionCheckTests {
  private func findings(_ files: [String: String]) -> [String] {
    let machine = Machine(
      read: { files[$0] },
      list: { folder in
        files.keys.filter { $0.hasPrefix(folder + "/") }.map {
          String($0.dropFirst(folder.count + 1))
        }
      })
    return VersionCheck.findings(machine) { $0 == "mds" }.map(\.text)
  }

  @Test(
    "each place that selects NFSv3 for the server is named",
    arguments: [
      ["/etc/fstab": "mds:/a /a nfs noauto,nfsvers=3 0 0"],
      ["/etc/fstab": "mds:/a /a nfs mountport=20048"],
      ["/etc/systemd/system/a.mount": "[Mount]\nWhat=mds:/a\nOptions=vers=4.0"],
      ["/etc/auto.master": "/home auto.home", "/etc/auto.home": "* -vers=3 \\\n mds:/home/&"],
      ["/etc/auto.master.d/a.autofs": "/- file:/etc/a -vers=3", "/etc/a": "/a other,mds:/a"],
      ["/usr/lib/systemd/system/a.mount": "What=mds:/a\nOptions=vers=3"],
      [
        "/etc/systemd/system/a.mount": "What=mds:/a\nOptions=vers=4",
        "/etc/systemd/system/a.mount.d/override.conf": "Options=vers=3",
      ],
      [
        "/etc/auto.master": "/a a\n+auto.master", "/etc/a": "+/etc/b", "/etc/b": "b -vers=3 mds:/b",
      ],
      ["/etc/auto.master": "/net -hosts"],
      ["/etc/nfsmount.conf": "[ NFSMount_Global_Options ]\nDefaultvers = 3"],
      ["/etc/nfsmount.conf.d/a.conf": "[ Server \"mds\" ]\nNfsvers=3"],
    ])
  func named(files: [String: String]) {
    #expect(findings(files).count == 1)
  }

  @Test("a finding names the line that has the options, and all of them")
  func place() {
    let found = findings([
      "/etc/auto.master": "# Homes\n/home auto.home -vers=3,hard,mountproto=tcp",
      "/etc/auto.home": "a mds:/a\nb mds:/b",
    ])
    #expect(found.count == 1)
    #expect(found.allSatisfy { $0.hasPrefix("/etc/auto.master:2: /home") })
    #expect(found.allSatisfy { $0.contains("vers=3,mountproto=tcp") })
  }

  @Test("other servers, comments, NFSv4 and entries without a version are left alone")
  func leftAlone() {
    let found = findings([
      "/etc/fstab": "other:/a /a nfs vers=3\n#mds:/a /a nfs vers=3\nmds:/b /b nfs vers=4.2,hard",
      "/etc/auto.master": "#/net -hosts\n/home /etc/auto.home",
      "/etc/auto.home": "a -fstype=nfs4 mds:/a\nb other:/b\n* mds:/home/&",
      "/etc/nfsmount.conf": "# Defaultvers=3\n[ Server \"other\" ]\nNfsvers=3",
    ])
    #expect(found == [])
  }
}
