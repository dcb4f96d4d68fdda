import Synchronization
import Testing

@testable import PeerServer

@Suite struct ReadyLineTests {
  @Test("a peer announces listening once before registration, and readiness once after")
  func order() {
    let said = Mutex<[String]>([])
    func isSaid(_ words: [String]) -> Bool { said.withLock { $0 == words } }
    let ready = ReadyLine { line in
      said.withLock { $0.append(line) }
    } onListening: {
      said.withLock { $0.append("listens") }
    }
    ready.set(nfs: "a:1")
    #expect(isSaid([]))
    ready.set(admin: "b:2")
    #expect(isSaid(["listens"]))
    ready.isRegistered()
    #expect(isSaid(["listens"]))
    ready.isMountPortSettled()
    for _ in 0..<2 {
      ready.isRegistered()
      #expect(isSaid(["listens", "ready role=peer nfs=a:1 admin=b:2"]))
    }
  }
}
