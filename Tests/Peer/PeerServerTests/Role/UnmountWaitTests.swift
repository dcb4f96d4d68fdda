import Logging
import Synchronization
import Testing

@testable import PeerServer

@Suite(.timeLimit(.minutes(1))) struct UnmountWaitTests {
  @Test("a mount that stays does not postpone a shutdown beyond the limit")
  func limit() async {
    let wait = UnmountWait()
    let checks = Atomic(0)
    wait.watch { checks.add(1, ordering: .relaxed).newValue > 0 }
    await wait.wait(limit: .zero, logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
    let count = checks.load(ordering: .relaxed)
    #expect(count == 2)
  }
}
