import Settings
import Testing

@testable import Setup

@Suite struct ServerFileTests {
  private let file: ServerFile

  init() throws {
    file = try ServerFile(
      """
      role: mds
      state_dir: /var/lib/p2pnfs
      exports:
        - {path: /flow, clients: [{cidr: 10.0.0.1, access: rw}]}
        # the operator's comment
        - path: /new
          access: rw
          clients: [10.0.0.0/8]
        - path: /declined
          serve:
            metadata: false
          clients: [10.0.0.0/8]
      gossip: {key_file: /etc/p2pnfs/key}
      """)
  }

  @Test("a trial has no writers, and its file keeps them for the takeover")
  func trial() throws {
    let trial = try Trial.beginning(file)
    #expect(trial.settings.listen.port == 2051)
    #expect(trial.settings.exports.map(\.hasWriters) == [false, false, false])
    let after = try Trial.ending(trial)
    #expect(after.settings.exports == file.settings.exports)
    #expect(after.text.contains("# the operator's comment"))
    #expect(try Trial.beginning(after).text == trial.text)
  }

  @Test("metadata has the file's default, and stays off once it was declined")
  func metadata() throws {
    func result(_ file: ServerFile) throws -> [Bool] {
      try ServerSetup().withOptions(file).settings.exports.map(\.serve.metadata)
    }
    #expect(try ServerSetup().withOptions(file).settings == file.settings)
    #expect(try result(file) == [true, true, false])
    var setup = ServerSetup()
    setup.metadata = false
    setup.directory = "/new"
    #expect(try result(setup.withOptions(file)) == [true, false, false])
    setup.metadata = true
    setup.directory = "/declined"
    #expect(try result(setup.withOptions(file)) == [true, true, true])
  }

  @Test(
    "a change names what the nodes must do",
    arguments: [
      ("role: mds", "role: mds\nlisten: 0.0.0.0:3000", "second_port: 2049"),
      ("/new", "/other", "/new was withdrawn"),
      ("/declined", "/declined\n    access: rw", "remove 'ro'"),
      ("metadata: false", "metadata: true", "mount it again"),
    ])
  func steps(old: String, new: String, expected: String) throws {
    let changed = try ServerFile(file.text.replacing(old, with: new)).settings
    let steps = ServerSetup.steps(from: file.values, to: changed)
    #expect(steps.map { $0.contains(expected) } == [true])
  }
}
