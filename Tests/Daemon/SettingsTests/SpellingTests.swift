import Support
import Testing

@testable import Settings

/// Files as people type and save them give the result of a clean one, or the cause.
@Suite struct SpellingTests {
  private func configuration(_ line: String) -> String {
    "role: mds\nstate_dir: /s\nexports:\n  - pseudo: /data\n"
      + (line.hasPrefix("path") ? "" : "    path: /srv/a\n")
      + (line.hasPrefix("clients") ? "" : "    clients: b\n") + "    \(line)\n"
  }

  @Test(
    "another spelling gives the same settings",
    arguments: [
      ("async: True", "async: true"), ("async: yes", "async: true"),
      ("secure: Off", "secure: false"),
      ("access: RW", "access: rw"), ("revalidate_seconds: 10m", "revalidate_seconds: 600"),
      ("serve: {max_size: 1.5tib}", "serve: {max_size: 1536GiB}"),
      ("clients: 10.0.0.0/255.0.0.0", "clients: 10.0.0.0/8"),
    ])
  func equal(typed: String, clean: String) throws {
    let saved = "\u{feff}" + configuration(typed).replacing("\n", with: "\r\n")
    #expect(try mds(saved) == mds(configuration(clean)))
  }

  @Test(
    "what is ambiguous or mistyped is refused with its cause",
    arguments: [
      ("serve: {max_size: 10G}", "10GiB or 10GB"), ("path: nas:/data", "'filer: nas:/data'"),
      ("access:\u{a0}rw", "no-break"), ("access: \u{a0}rw", "no-break"),
      ("\u{a0}access: rw", "no-break"), ("clients: [\"node[01-16]\"]", "node0[1-9]"),
      ("clients: [\"node[1-16]\"]", "node0[1-9]"), ("clients: [\"n[1,3]\"]", "node0[1-9]"),
      ("listen: [::]:2049", "\"[::]:2049\""), ("serve: {exclude: “secrets”}", "straight"),
      ("serve: {exclude: '!public'}", "without '!'"), ("serve: {exclude: ~/.ssh}", "below the"),
      ("serve: {exclude: ../a}", "below the"), ("serve: {exclude: 'a\\keys'}", "'/' between"),
      ("serve: {exclude: '.*\\.key$'}", "regular expression"),
      ("serve: {exclude: '*.key, *.pem'}", "one pattern in each"),
      ("serve: {exclude: [secret;team]}", "one pattern in each"),
      ("serve:\n      exclude:\n        -secret\n        -team", "one pattern in each"),
      ("serve: {exclude: [a.{key,pem}]}", "quotes around"), ("access:rw", "a space after"),
      ("clients: [all]", "for all hosts"), ("clients: [! 10.0.0.5]", "without '!'"),
      ("serve:\n      exclude: !public", "without '!'"),
      ("serve: {exclude: '*.key *.pem'}", "one pattern in each"),
      ("serve: {exclude: '*.{key, pem}'}", "without spaces"),
      ("serve: {exclude: secrets private}", "one pattern in each"),
      ("serve:\n      exclude: |-\n        *.key\n        *.pem", "one pattern in each"),
      ("serve: {exclude: 'key{1..9}'}", "[0-9]"), ("serve: {exclude: '*.{pem}'}", "{a,b}"),
      ("serve: {exclude: '[[:upper:]]*'}", "[0-9]"),
    ] as [(String, String)])
  func refused(line: String, cause: String) {
    let found = problems(configuration(line))
    #expect(found.count == 1 && found[0].contains(cause), "\(found)")
  }

  @Test(
    "each natural spelling of an exclusion keeps the file from peers",
    arguments: [
      "secrets", "/secrets", "secrets/", "./secrets", "secrets/*", "secrets/**", "sec*",
      "/srv/a/secrets", "/data/secrets/", "*.{key,pem}", "{secrets,other}", "**/deep",
      "/mnt/data/secrets", "/mnt/shared/secrets", "data/secrets", "srv/a/secrets", "/srv/*/secrets",
      "/pool/a/secrets", ".key",
    ])
  func exclusion(pattern: String) throws {
    let serve = try #require(try mds(configuration("serve: {exclude: '\(pattern)'}"))).exports[0]
      .serve
    #expect(!serve.allows("secrets/deep/host.key", bytes: 1) && serve.allows("lib/a.so", bytes: 1))
  }

  @Test(
    "an exclusion leaves other files alone",
    arguments: ["data/**", "data", ".*", "src/lib", "/opt/lib", "*/lib", "my\\ lib", "./lib/b.so"])
  func otherFiles(pattern: String) throws {
    let serve = try #require(try mds(configuration("serve: {exclude: '\(pattern)'}"))).exports[0]
      .serve
    #expect(serve.allows("lib/a.so", bytes: 1))
  }

  @Test("only a directory's name includes its contents")
  func inclusion() throws {
    let serve = try #require(try mds(configuration("serve: {include: [lib, bin/*]}"))).exports[0]
      .serve
    #expect(
      ["lib/a/b", "bin/a", "bin/a/b"].map { serve.allows($0, bytes: 1) } == [true, true, false])
  }

  @Test("nfs.conf with CR LF keeps its settings")
  func kernelSettings() throws {
    var settings = KernelServerSettings()
    try settings.parse("[mountd]\r\nmanage-gids=y\r\n[nfsd]\r\nhost=a\r\n", file: "nfs.conf")
    #expect(settings.managesGroups && settings["nfsd.host"]?.text == "a")
  }

  @Test("a key file with a byte order mark and CR LF has the same keys")
  func keys() throws {
    let key = KeyFile.newKey()
    let files = try [key, "\u{feff}\(key)\r\n"].map {
      try KeyFile.read(Array($0.utf8), file: "key")
    }
    #expect(files[0] == files[1])
  }

  @Test("only a filer's export crosses mounts by default")
  func crossmnt() throws {
    let text = configuration("access: ro") + "  - {filer: 'nas:/b', clients: b}\n"
    #expect(try mds(text)?.exports.map(\.crossesMounts) == [false, true])
  }
}
