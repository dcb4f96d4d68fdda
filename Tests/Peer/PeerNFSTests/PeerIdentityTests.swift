import Foundation
import Logging
import NodeIdentity
import Support
import TestSupport
import Testing

@testable import PeerNFS

@Suite struct PeerIdentityTests {
  private func number(_ directory: String, machine: String) -> String {
    PeerIdentity(
      node: "node", cacheDirectory: directory, credentials: NodeCredentials(),
      logger: quiet, machine: machine
    ).member.description
  }

  @Test("a peer keeps its ID, but a copy of its cache on another machine gets a new one")
  func copies() {
    withTemporaryDirectory { directory in
      let first = number(directory, machine: "one")
      #expect(first.utf8.count == 16)
      #expect(number(directory, machine: "one") == first)
      let copied = number(directory, machine: "two")
      #expect(copied != first)
      #expect(number(directory, machine: "two") == copied)
    }
  }

  @Test("a malformed identity file is kept, because it may have pinned a CA")
  func malformed() throws {
    try withTemporaryDirectory { directory in
      let file = directory + "/identity"
      for nonsense in ["", "one\n\nno key", "not sixteen digits of anything"] {
        try nonsense.write(toFile: file, atomically: false, encoding: .utf8)
        _ = number(directory, machine: "one")
        #expect(try String(contentsOfFile: file, encoding: .utf8) == nonsense)
      }
    }
  }

  @Test("the machine identity is stable")
  func machine() {
    #expect(PeerIdentity.machine() == PeerIdentity.machine())
    #expect(PeerIdentity.machine().utf8.count == 16)
  }
}
