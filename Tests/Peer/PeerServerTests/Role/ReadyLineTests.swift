import Support
import Synchronization
import TestSupport
import Testing

@testable import PeerServer

@Suite struct ReadyLineTests {
  private final class Output: Sendable {
    let lines = Mutex<[String]>([])
  }

  private let output = Output()
  private let ready: ReadyLine
  private let line = "ready role=peer nfs=a:1 admin=b:2"
  private var said: [String] { output.lines.withLock { $0 } }

  init() {
    ready = ReadyLine(logger: quiet) { [output] line in
      output.lines.withLock { $0.append(line) }
    } onListening: { [output] in
      output.lines.withLock { $0.append("listens") }
    }
    ready.set(nfs: "a:1")
    #expect(said.isEmpty)
    ready.set(admin: "b:2")
  }

  @Test("a peer announces listening once before registration, and readiness once after all steps")
  func order() {
    ready.isRegistered(at: .zero)
    ready.hasReported(after: .zero, missing: [])
    #expect(said == ["listens"])
    for _ in 0..<2 {
      ready.isMountPortSettled()
      #expect(said == ["listens", line])
    }
  }

  @Test("the wait after a registration is bounded, and names what is missing")
  func limit() {
    ready.tick(now: .seconds(100))
    ready.isRegistered(at: .seconds(100))
    ready.tick(now: .seconds(109))
    #expect(said == ["listens"])
    ready.tick(now: .seconds(110))
    #expect(said == ["listens", line + " missing=report,mounts"])
    #expect(ready.reason(after: .seconds(100)) == nil)
  }

  @Test("a report counts only for the registration that preceded it")
  func nextRegistration() {
    ready.isMountPortSettled()
    ready.isRegistered(at: .zero)
    ready.hasReported(after: .zero, missing: [])
    #expect(ready.reason(after: .seconds(1)) != nil)
    ready.isRegistered(at: .seconds(1))
    ready.hasReported(after: .zero, missing: [])
    #expect(ready.reason(after: .seconds(1)) != nil)
    ready.hasReported(after: .seconds(1), missing: [])
    #expect(ready.reason(after: .seconds(1)) == nil && said == ["listens", line])
  }
}
