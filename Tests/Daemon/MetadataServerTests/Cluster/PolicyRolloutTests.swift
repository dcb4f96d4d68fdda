import Placement
import Support
import TestReports
import Testing

@testable import AdminAPI
@testable import MetadataServer

@Suite struct PolicyRolloutTests {
  private let chains = Self.policy { $0.fanoutCost = 40 }
  private let trees = Self.policy { $0.fanoutCost = 1 }

  private static func policy(_ change: (inout Policy) -> Void) -> Policy {
    var policy = Policy()
    change(&policy)
    return policy
  }

  @Test("a trial applies only to its peers, and to the MDS when it covers all nodes")
  func stages() {
    var book = PolicyRollout()
    #expect(book.tryOut(chains, on: [1], until: .seconds(10)) == true)
    #expect((book.policy(for: 1), book.policy(for: 2), book.own) == (chains, nil, nil))
    #expect(book.tryOut(chains, on: nil, until: .seconds(20)) == true)
    #expect((book.policy(for: 2), book.own) == (chains, chains))
    #expect(book.keep(chains) == true)
    #expect(book.trial == nil && book.policy(for: 7) == chains)
  }

  @Test("ending a trial restores the previously kept policy")
  func back() {
    var book = PolicyRollout()
    #expect(book.endTrial() == false)
    #expect(book.keep(trees) == true)
    #expect(book.tryOut(chains, on: nil, until: .seconds(10)) == true)
    #expect(book.endTrial() == true)
    #expect((book.policy(for: 1), book.own) == (trees, trees))
    book.reset()
    #expect((book.policy(for: 1), book.own) == (nil, nil))
  }

  @Test("no other policy can be tried or kept during a trial")
  func conflict() {
    var book = PolicyRollout()
    #expect(book.tryOut(chains, on: [1], until: .seconds(10)) == true)
    #expect(book.tryOut(trees, on: [2], until: .seconds(10)) == false)
    #expect(book.keep(trees) == false)
    #expect((book.policy(for: 1), book.policy(for: 2)) == (chains, nil))
  }

  @Test("an ended trial cannot be continued or kept, even if its policy is tried again")
  func ended() throws {
    var book = PolicyRollout()
    #expect(book.tryOut(chains, on: [1], until: .seconds(10)) == true)
    let number = try #require(book.trial?.number)
    #expect(book.tryOut(chains, on: [2], until: .seconds(10), trial: number) == true)
    book.reset()
    #expect(book.tryOut(chains, on: nil, until: .seconds(10), trial: number) == false)
    #expect(book.keep(chains, trial: number) == false)
    #expect((book.trial, book.own) == (nil, nil))
    #expect(book.tryOut(chains, on: [1], until: .seconds(10)) == true)
    #expect(book.keep(chains, trial: number) == false)
    #expect(book.keep(chains, trial: book.trial?.number) == true)
  }

  @Test("a trial expires at its deadline")
  func lapse() {
    var book = PolicyRollout()
    #expect(book.tryOut(chains, on: nil, until: .seconds(10)) == true)
    #expect(book.tick(now: .seconds(9)) == false)
    #expect(book.own == chains)
    #expect(book.tick(now: .seconds(10)) == true)
    #expect(book.own == nil)
    #expect(book.tick(now: .seconds(11)) == false)
  }

  @Test("a peer is sent updates until it runs its intended policy, including after a reset")
  func updates() {
    var book = PolicyRollout()
    #expect(book.update(for: 1, running: nil) == nil)
    #expect(book.keep(chains) == true)
    #expect(book.update(for: 1, running: nil)?.policy == chains)
    #expect(book.update(for: 1, running: chains) == nil)
    book.reset()
    let update = book.update(for: 1, running: chains)
    #expect(update == PolicyUpdate(policy: nil))
  }

  @Test("a peer that was sent a cancelled trial is not current until it confirms the revert")
  func takenBack() {
    var book = PolicyRollout()
    #expect(book.tryOut(chains, on: nil, until: .seconds(10)) == true)
    #expect(book.update(for: 1, running: nil)?.policy == chains)
    #expect(book.endTrial() == true)
    #expect(!book.isCurrent(1, running: nil) && book.isCurrent(2, running: nil))
    let update = book.update(for: 1, running: chains)
    #expect(update == PolicyUpdate(policy: nil) && !book.isCurrent(1, running: chains))
    #expect(book.update(for: 1, running: nil) == nil)
    #expect(book.isCurrent(1, running: nil))
  }

  @Test("policy updates and requests round-trip through JSON")
  func travels() throws {
    var policy = chains
    policy.hedgeAfter = .milliseconds(250)
    let answer = ReportReply(intervalSeconds: 2, policy: PolicyUpdate(policy: policy))
    #expect(try ReportReply(json: answer.json()) == answer)
    let request = PolicyRequest(policy: policy, peers: ["a/1"], trialSeconds: 60, trial: 3)
    #expect(try PolicyRequest(json: request.json()) == request)
    let text = String(decoding: try request.json(), as: UTF8.self)
    #expect(text.contains("\"hedge_after\":\"250ms\""))
  }

  @Test("an unsupported policy does not prevent decoding the rest of the reply")
  func newer() throws {
    let text = #"{"interval_seconds":3,"jobs":[],"policy":{"policy":{"upload_slots":100000}}}"#
    let answer = try ReportReply(json: Array(text.utf8))
    #expect(answer.intervalSeconds == 3)
    #expect(answer.policy == PolicyUpdate(policy: nil))
  }

  @Test("the policy document lists the nodes that have not applied their policy yet")
  func document() throws {
    var book = PolicyRollout()
    var board = PeerReportTable(address: "mds:2049", now: .zero)
    for (name, peer) in [("one", MemberID(1)), ("second", 2)] {
      var report = Reports.peer(name)
      report.policy = peer == 1 ? chains : nil
      _ = board.reported(report, by: peer, now: .zero)
    }
    #expect(book.tryOut(chains, on: nil, until: .seconds(10)) == true)
    let document = PolicyDocument(book, board, now: .seconds(4))
    #expect(document.nodes.map(\.name) == ["mds", "one", "second"])
    #expect(document.waiting.map(\.name) == ["second"])
    #expect(document.trial?.secondsLeft == 6)
    #expect(try PolicyDocument(json: document.json()) == document)
  }
}
