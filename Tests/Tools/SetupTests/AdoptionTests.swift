import Testing

@testable import Setup

@Suite struct AdoptionTests {
  private let policy = RoutePolicy(
    hosts: ["10.0.0.1": "nas"],
    offers: [
      .init(host: "nas", path: "/data", pseudo: "/data"),
      .init(host: "nas", path: "/sw", pseudo: "/sw"),
      .init(host: "nas", path: "/sw/secret", pseudo: "/sw/secret", obstacle: "no entry"),
    ], absence: nil, mountAddress: "127.80.0.1")

  private func mount(_ path: String, _ options: String = "rw", on directory: String? = nil)
    -> AdoptedMount
  {
    let line = MountEntry(
      source: "10.0.0.1:\(path)", directory: directory ?? path, options: options)
    return AdoptedMount(line: line, host: "nas", route: .filer)
  }

  @Test(
    "a mount whose results would differ stays on the filer",
    arguments: [
      ("/data", "sec=krb5", "sec=krb5"), ("/data", "xprtsec=tls", "xprtsec"),
      ("/data", "noac", "noac"), ("/data", "hard,soft", "soft"),
      ("/data", "actimeo=1", "actimeo"), ("/data", "lookupcache=pos", "lookupcache"),
      ("/data", "vers=3,nolock", "locks"), ("/data", "port=2050", "port"),
      ("/database", "rw", "no export"), ("/sw", "ro", "no entry"),
      ("/sw/secret/a", "ro", "no entry"),
    ])
  func obstacles(path: String, options: String, reason: String) {
    #expect(policy.obstacle(to: mount(path, options))?.contains(reason) == true)
  }

  @Test("the peer's line keeps the filer's name and the options that it can have")
  func line() {
    let options =
      #"ro,nosuid,vers=3,proto=tcp,hard,timeo=50,context="a:b:c0,c1",local_lock=none,bg"#
    #expect(policy.obstacle(to: mount("/sw/bin", options)) == nil)
    let line = policy.line(for: mount("/sw/bin/", options))
    #expect(line?.source == "10.0.0.1:/sw/bin" && line?.server?.host == "127.80.0.1")
    #expect(
      line?.options.hasPrefix(#"ro,nosuid,hard,timeo=50,context="a:b:c0,c1",vers=4.2"#) == true)
  }

  @Test("overlapping paths share a route only if one of them is writable")
  func groups() {
    let mounts = ["/data/a/x", "/data/a-b", "/data/a", "/data/b"].map { mount($0) }
    #expect(
      AdoptedMount.groups(of: mounts).map { $0.map(\.path) }
        == [["/data/a", "/data/a/x"], ["/data/a-b"], ["/data/b"]])
    let strict = mount("/data", "ro,noac", on: "/strict")
    #expect(policy.reasonsForFiler(in: [strict, mount("/data/a", "ro")]).count == 1)
    #expect(
      policy.reasonsForFiler(in: [strict, mount("/data/a")])["/data/a"]
        == "it shares files with /strict")
  }

  @Test("hidden mounts, the kernel's own and triggers are told from those to exchange")
  func stacks() {
    let stacks = MountStack.visible(
      in: KernelMount.parse(
        """
        1 0 8:1 / / rw - ext4 /dev/a rw
        2 1 0:2 / /data rw - nfs4 nas:/data rw,addr=10.0.0.1
        3 2 0:3 / /data/hidden rw - tmpfs tmpfs rw
        4 2 0:4 / /data rw - autofs p2pnfs-gate rw
        5 4 0:5 / /data rw - nfs4 nas:/data rw,addr=127.80.0.1
        6 5 0:6 / /data/volume rw - nfs4 nas:/data/volume rw,addr=127.80.0.1
        9 5 0:5 / /data/own rw - nfs4 nas:/data/own rw,addr=127.80.0.1
        7 1 0:7 / /sw rw - autofs systemd-1 rw
        8 7 0:8 / /sw ro - nfs nas:/sw ro,addr=10.0.0.1

        """))
    #expect(stacks.keys.sorted() == ["/", "/data", "/data/own", "/data/volume", "/sw"])
    #expect(stacks["/data"]?.ownLayers.map(\.id) == ["2", "4", "5"])
    #expect(stacks.filter(\.value.isAutomatic).map(\.key) == ["/data/volume"])
    #expect(stacks.filter(\.value.isAutomounted).map(\.key) == ["/sw"])
  }

  @Test("only a plain mount is taken from the helper's arguments")
  func arguments() {
    let words = ["nas:/data", "/my data/", "-s", "-o", "rw,nosuid"]
    #expect(
      MountEntry(helper: "mount.nfs", words)
        == MountEntry(source: "nas:/data", directory: "/my data", options: "rw,nosuid", type: "nfs")
    )
    for other in [words + ["-f"], words + ["-o", "remount,ro"], ["-V"]] {
      #expect(MountEntry(helper: "mount.nfs", other) == nil)
    }
  }

  @Test("the plan names each mount that stays, and sums up a long map")
  func plan() {
    let homes = (1...1000).map { "  user\($0) | 10.0.0.1:/data/&\n" }.joined()
    let maps = """
      Mount point: /home

        map: /etc/auto.home

      \(homes)  * | -sec=krb5 10.0.0.1:/data/x/&
      """
    let units = """
      # /etc/o.mount
      What=10.0.0.1:/sw
      Where=/o
      # /etc/o.mount.d/a.conf
      What = 10.0.0.2:/a
      """
    let found = SiteMounts.parse(maps: maps) + SiteMounts.parse(units: units)
    let lines = Adoption.plan(found, policy)
    #expect(lines.count == 9 && lines.last == "995 more mounts in /etc/auto.home are adopted.")
    #expect(lines[6].hasPrefix("/home/*") && lines[6].hasSuffix("left alone: it uses sec=krb5"))
    #expect(lines[7].hasSuffix("left alone: the MDS does not follow 10.0.0.2"))
  }
}
