import Glibc
import Testing

@testable import Supervision

@Suite struct SupervisorStateTests {
  private func after(_ events: SupervisorState.Event...) -> SupervisorState {
    var supervision = SupervisorState()
    for event in events { _ = supervision.handle(event) }
    return supervision
  }

  private func checks(_ count: Int, _ supervision: inout SupervisorState) -> [SupervisorState
    .Directive]
  {
    (0..<count).flatMap { _ in supervision.handle(.check) }
  }

  @Test("a child that misses heartbeats for six checks is killed exactly once")
  func silent() {
    var supervision = after(.beat)
    #expect(checks(5, &supervision).isEmpty)
    #expect(supervision.handle(.check) == [.kill])
    #expect(checks(20, &supervision).isEmpty)
    #expect(
      supervision.handle(.ended(.signal(SIGKILL)))
        == [.restarting(.signal(SIGKILL), afterChecks: 0), .start])
  }

  @Test("a slow peer is killed six checks after its last progress, or after thirty in all")
  func slow() {
    var supervision = after(.beat, .check, .check, .check, .check, .check, .slowCheck)
    #expect(checks(5, &supervision).isEmpty)
    #expect(supervision.handle(.check) == [.kill])
    supervision = after(.beat)
    #expect((1...60).filter { _ in supervision.handle(.slowCheck) == [.kill] } == [30])
  }

  @Test("a slow MDS is killed after six checks")
  func slowServer() {
    var supervision = SupervisorState(restartStatus: 75)
    _ = supervision.handle(.beat)
    #expect((1...60).filter { _ in supervision.handle(.slowCheck) == [.kill] } == [6])
  }

  @Test("with a restart status, a child that asks for it or is killed is replaced without backoff")
  func replaced() {
    var supervision = SupervisorState(restartStatus: 75)
    let endings: [SupervisorState.Ending] = [
      .code(75), .signal(SIGKILL), .signal(SIGKILL), .code(75),
    ]
    for ending in endings {
      #expect(supervision.handle(.ended(ending)) == [.restarting(ending, afterChecks: 0), .start])
    }
    #expect(supervision.handle(.ended(.code(1))) == [.finish(1)])
    _ = supervision.handle(.signal(SIGTERM))
    #expect(supervision.handle(.ended(.code(75))) == [.finish(0)])
  }

  @Test("a child from before an upgrade is replaced even if it hangs, unless the service stops")
  func upgraded() {
    var supervision = SupervisorState()
    #expect(supervision.handle(.adopted) == [.forward(SIGINT)])
    #expect(checks(Stall.checkLimit, &supervision) == [.kill])
    supervision = after(.adopted, .shuttingDown)
    #expect(checks(Stall.slowCheckLimit - 1, &supervision).isEmpty)
    #expect(supervision.handle(.check) == [.kill])
    #expect(supervision.handle(.ended(.signal(SIGKILL))).last == .start)
    #expect(supervision.handle(.ended(.code(0))) == [.finish(0)])
    supervision = after(.adopted, .signal(SIGTERM))
    #expect(supervision.handle(.signal(SIGUSR2)).isEmpty)
    #expect(supervision.handle(.ended(.code(0))) == [.finish(0)])
  }

  @Test("a reload waits until the child has started")
  func earlyReload() {
    var supervision = SupervisorState()
    #expect(supervision.handle(.signal(SIGHUP)).isEmpty)
    #expect(supervision.handle(.beat) == [.forward(SIGHUP)])
    #expect(supervision.handle(.beat).isEmpty)
  }

  @Test("each heartbeat resets the timeout")
  func beating() {
    var supervision = SupervisorState()
    for _ in 0..<100 {
      #expect(supervision.handle(.beat).isEmpty)
      #expect(checks(5, &supervision).isEmpty)
    }
  }

  @Test("there is no timeout before the first heartbeat or during shutdown")
  func noTimeout() {
    var starting = SupervisorState()
    #expect(checks(1000, &starting).isEmpty)
    var ending = after(.beat, .shuttingDown)
    #expect(checks(1000, &ending).isEmpty)
    #expect(ending.handle(.ended(.code(0))) == [.finish(0)])
  }

  @Test("a child that exits normally is not restarted", arguments: [0, 1, 78] as [Int32])
  func ends(code: Int32) {
    var supervision = after(.beat)
    #expect(supervision.handle(.ended(.code(code))) == [.finish(code)])
  }

  @Test("a child that dies before its first heartbeat is not restarted")
  func stillborn() {
    var supervision = SupervisorState()
    #expect(supervision.handle(.ended(.signal(SIGABRT))) == [.finish(128 + SIGABRT)])
  }

  @Test("restarts back off exponentially until the child has been stable for a while")
  func backoff() {
    var supervision = SupervisorState()
    for delay in [0, 1, 2, 4, 8, 16, 32, 32] {
      _ = supervision.handle(.beat)
      let ended = supervision.handle(.ended(.signal(SIGSEGV)))
      #expect(ended.first == .restarting(.signal(SIGSEGV), afterChecks: delay))
      if delay > 0 {
        #expect(checks(delay - 1, &supervision).isEmpty)
        #expect(supervision.handle(.check) == [.start])
      }
    }
    for _ in 0..<SupervisorState.stableBeats { _ = supervision.handle(.beat) }
    #expect(
      supervision.handle(.ended(.signal(SIGSEGV))).first
        == .restarting(.signal(SIGSEGV), afterChecks: 0))
  }

  @Test("a restart waits for at most one check while mounts may be waiting")
  func mountsWait() {
    var supervision = after(.keepsSocket(true), .beat, .ended(.signal(SIGKILL)))
    for _ in 0..<5 {
      _ = supervision.handle(.beat)
      _ = supervision.handle(.ended(.signal(SIGKILL)))
      #expect(supervision.handle(.check) == [.start])
    }
  }

  @Test("signals are forwarded, and a child that was asked to stop is not restarted")
  func signals() {
    var supervision = after(.beat)
    #expect(supervision.handle(.signal(SIGHUP)) == [.forward(SIGHUP)])
    #expect(supervision.handle(.ended(.signal(SIGKILL))).last == .start)
    _ = supervision.handle(.beat)
    #expect(supervision.handle(.signal(SIGTERM)) == [.forward(SIGTERM)])
    #expect(supervision.handle(.ended(.signal(SIGKILL))) == [.finish(128 + SIGKILL)])
  }

  @Test("a child that hangs after SIGTERM is still killed")
  func hangsAtTheEnd() {
    var supervision = after(.beat, .signal(SIGTERM))
    #expect(checks(6, &supervision) == [.kill])
  }

  @Test("while a restart is pending, SIGINT ends supervision and SIGHUP is ignored")
  func signalsBetween() {
    var supervision = after(
      .beat, .ended(.signal(SIGKILL)), .beat, .ended(.signal(SIGKILL)))
    #expect(supervision.handle(.signal(SIGHUP)).isEmpty)
    #expect(supervision.handle(.signal(SIGINT)) == [.finish(0)])
  }
}
