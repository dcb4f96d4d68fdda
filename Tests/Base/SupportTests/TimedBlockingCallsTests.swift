import Dispatch
import Support
import Testing

@Suite struct TimedBlockingCallsTests {
  /// Simulates a disk: a call blocks until the test signals it.
  private let disk = DispatchSemaphore(value: 0)
  private let news = AsyncStream.makeStream(of: Bool.self)

  private func calls(timeLimit: Duration) -> TimedBlockingCalls {
    TimedBlockingCalls(timeLimit: timeLimit) { [news] in news.continuation.yield($0) }
  }

  @Test("a call returns its closure's result")
  func replies() {
    let calls = calls(timeLimit: .seconds(60))
    let replies = (0..<100).compactMap { number in calls.run { number } }
    #expect(replies == Array(0..<100))
    #expect(!calls.areOff)
  }

  @Test("after a call times out, no further call starts until it returns")
  func silence() async {
    let calls = calls(timeLimit: .milliseconds(50))
    #expect(hasAnswered(calls) == false)
    #expect(calls.areOff)
    // If this call started, it would need a second signal.
    #expect(hasAnswered(calls) == false)
    disk.signal()
    var changes = news.stream.makeAsyncIterator()
    #expect(await changes.next() == true)
    #expect(await changes.next() == false)
    #expect(!calls.areOff)
  }

  @Test("calls stay suspended for a cool-down period after a late call returns")
  func rest() {
    // The test must not suspend, because other tests could delay it beyond the cool-down period.
    let returned = DispatchSemaphore(value: 0)
    let calls = TimedBlockingCalls(timeLimit: .milliseconds(50), rest: 1_000_000) { isSilent in
      if !isSilent { returned.signal() }
    }
    #expect(hasAnswered(calls) == false)
    disk.signal()
    returned.wait()
    #expect(calls.areOff)
  }

  /// Returns whether a call to the disk completes before the timeout.
  private func hasAnswered(_ calls: TimedBlockingCalls) -> Bool {
    let answer: Bool? = calls.run { [disk] in
      disk.wait()
      return true
    }
    return answer ?? false
  }
}
