import NIOCore
import Support

/// A call that waits for data or for the MDS. It ends with the first of its result, its timeout and
/// the loss of its connection.
///
/// It is `@unchecked Sendable` because only the connection's event loop accesses it.
final class WaitingCall: @unchecked Sendable {
  private var call: Call?
  private let loop: any EventLoop
  private var timers: [Scheduled<Void>] = []
  /// The session among whose waiting calls this one counts.
  private var session: MountSession?

  init(_ call: Call) {
    self.call = call
    loop = call.connection.eventLoop
    call.relay?.add(self)
  }

  /// Continues with the call on its event loop, unless it has ended. Thread-safe.
  func resume(_ body: @escaping @Sendable (Call) -> Void) {
    // Always enqueue, or a synchronous completion would re-enter the method that started the wait.
    loop.execute {
      guard let call = self.take(hasProgressed: true) else { return }
      body(call)
    }
  }

  /// Continues with the call at a deadline, unless it has ended by then.
  /// - Parameter postponed: called whenever the deadline is reached, and returns the new one.
  func resume(
    at deadline: Instant, postponedTo postponed: @escaping @Sendable () -> Instant,
    _ body: @escaping @Sendable (Call) -> Void
  ) {
    // `limitStalls` expects its own timer to be the last.
    timers.insert(
      loop.scheduleTask(in: TimeAmount(deadline - MonotonicClock.now())) {
        if self.call != nil, case let next = postponed(), next > MonotonicClock.now() {
          return self.resume(at: next, postponedTo: postponed, body)
        }
        guard let call = self.take() else { return }
        body(call)
      }, at: 0)
  }

  /// Keeps calls that wait for the network from taking all slots of a mount's session, which would
  /// stop the node's cached reads too.
  /// - Parameters:
  ///   - cancel: stops the wait, or returns false if the call has to keep waiting.
  ///   - giveUp: called if the call has to free its slot.
  func limitStalls(
    cancel: @escaping @Sendable () -> Bool,
    giveUp: @escaping @Sendable (Call) -> Void
  ) {
    guard let mount = call?.context.mount else { return }
    if session == nil {
      session = mount
      guard mount.beginWait(now: MonotonicClock.now()) else { return }
    }
    guard mount.isStalled(now: MonotonicClock.now()), cancel() else {
      let check = loop.scheduleTask(in: TimeAmount(MountSession.stallTime / 4)) {
        // NIO still runs a cancelled task if it was due in the same tick.
        guard self.call != nil else { return }
        self.timers.removeLast()
        self.limitStalls(cancel: cancel, giveUp: giveUp)
      }
      return timers.append(check)
    }
    if let call = take() { giveUp(call) }
  }

  /// Ends the wait.
  /// - Returns: the call to the first caller, and nil afterwards.
  func take(hasProgressed: Bool = false) -> Call? {
    loop.assertInEventLoop()
    guard let call = call.take() else { return nil }
    for timer in exchange(&timers, with: []) { timer.cancel() }
    call.relay?.remove(self)
    call.context.resume(at: MonotonicClock.now())
    session?.endWait(progressedAt: hasProgressed ? call.context.now : nil)
    return call
  }
}
