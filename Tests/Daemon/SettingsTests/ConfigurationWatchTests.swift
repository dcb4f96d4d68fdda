import Foundation
import TestSupport
import Testing

@testable import Settings

@Suite struct ConfigurationWatchTests {
  @Test("a replaced key and a changed configuration are each reported once")
  func changes() throws {
    let files = FileManager.default
    let directory = TemporaryDirectory()
    let folder = directory.path
    let file = folder + "/peer.yml"
    let text = """
      role: peer
      mds: mds.example.org
      cache: {path: /cache, bytes: 1GiB}
      gossip: {key_file: \(folder)/key}
      """
    try text.write(toFile: file, atomically: true, encoding: .utf8)
    try KeyFile.create(file: folder + "/target")
    try files.createSymbolicLink(atPath: folder + "/key", withDestinationPath: "target")

    var watch = ConfigurationWatch(file: file)
    var results = [watch.poll()]
    try KeyFile.rotate(file: folder + "/target", .add)
    results += [watch.poll(), watch.poll()]
    try "invalid".write(toFile: file, atomically: true, encoding: .utf8)
    results += [watch.poll(), watch.poll()]
    #expect(results == [false, true, false, true, false])
  }
}

@Suite struct SecretPermissionsTests {
  @Test("only root can share a secret, for reading, with the group of an unprivileged daemon")
  func sharing() {
    func accepts(_ mode: UInt32, owner: UInt32 = 0, group: UInt32 = 990, as id: UInt32) -> Bool {
      FileContents.Contents(bytes: [], permissions: mode, owner: owner, group: group)
        .isPrivate(toUser: id, group: id)
    }
    #expect(accepts(0o440, as: 990))
    #expect(accepts(0o600, owner: 990, as: 990))
    #expect(!accepts(0o460, as: 990))
    #expect(!accepts(0o444, as: 990))
    #expect(!accepts(0o440, owner: 990, as: 990))
    #expect(!accepts(0o440, group: 100, as: 990))
    #expect(!accepts(0o440, group: 0, as: 0))
  }
}
