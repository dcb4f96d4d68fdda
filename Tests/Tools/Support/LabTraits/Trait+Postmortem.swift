import Dispatch
import Lab
import Synchronization
import Testing

/// The test whose failure was explained last. Tests with daemons run one at a time.
private let explained = Mutex<Test.ID?>(nil)

extension Trait where Self == IssueHandlingTrait {
  /// Adds a `Postmortem` of the daemons to the first failure of each test.
  public static var explainsFailures: Self {
    Postmortem.enable()
    return .compactMapIssues { issue in
      let test = Test.current?.id
      guard explained.withLock({ exchange(&$0, with: test) }) != test else { return issue }
      // The handler is synchronous, and the test must not go on and stop its daemons meanwhile.
      let text = Mutex("")
      let done = DispatchSemaphore(value: 0)
      Task.detached {
        let report = await Postmortem.take()
        text.withLock { $0 = report }
        done.signal()
      }
      _ = done.wait(timeout: .now() + 10)
      var issue = issue
      issue.comments += text.withLock { $0.isEmpty ? [] : [Comment(rawValue: $0)] }
      return issue
    }
  }
}
