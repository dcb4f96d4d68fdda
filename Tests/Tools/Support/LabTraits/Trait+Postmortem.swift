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
      var issue = issue
      let report = Postmortem.take()
      if !report.isEmpty { issue.comments.append(Comment(rawValue: report)) }
      return issue
    }
  }
}
