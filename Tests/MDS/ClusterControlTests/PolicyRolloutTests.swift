import Placement
import Support
import TestReports
import Testing

@testable import AdminAPI
@testable import ClusterControl

@Suite struct PolicyRolloutTests {
  private let chains = Self.policy { $0.turnLength = 40 }
  private let trees = Self.policy { $0.turnLength = 1 }

  private static func policy(_ change: (inout Policy) -> Void) -> Policy {
    var policy = Policy()
    change(&policy)
    return policy
  }

  @Test("a trial applies only to its peers, and to the MDS when it covers all nodes")
  func stages() {
    var rollout = PolicyRollout()
    #expect(rollout.tryOut(chains, on: [1], until: .seconds(10)) == true)
    #expect((rollout.policy(for: 1), rollout.policy(for: 2), rollout.local) == (chains, nil, nil))
    #expect(rollout.tryOut(chains, on: nil, until: .seconds(20)) == true)
    #expect((rollout.policy(for: 2), rollout.local) == (chains, chains))
    #expect(rollout.keep(chains) == true)
    #expect(rollout.trial == nil && rollout.policy(for: 7) == chains)
  }

  @Test("ending a trial restores the previously kept policy")
  func back() {
    var rollout = PolicyRollout()
    #expect(rollout.endTrial() == false)
    #expect(rollout.keep(trees) == true)
    #expect(rollout.tryOut(chains, on: nil, until: .seconds(10)) == true)
    #expect(rollout.endTrial() == true)
    #expect((rollout.policy(for: 1), rollout.local) == (trees, trees))
    rollout.reset()
    #expect((rollout.policy(for: 1), rollout.local) == (nil, nil))
  }

  @Test("no other policy can be tried or kept during a trial")
  func conflict() {
    var rollout = PolicyRollout()
    #expect(rollout.tryOut(chains, on: [1], until: .seconds(10)) == true)
    #expect(rollout.tryOut(trees, on: [2], until: .seconds(10)) == false)
    #expect(rollout.keep(trees) == false)
    #expect((rollout.policy(for: 1), rollout.policy(for: 2)) == (chains, nil))
  }

  @Test("an ended trial cannot be continued or kept, even if its policy is tried again")
  func ended() throws {
    var rollout = PolicyRollout()
    #expect(rollout.tryOut(chains, on: [1], until: .seconds(10)) == true)
    let number = try #require(rollout.trial?.number)
    #expect(rollout.tryOut(chains, on: [2], until: .seconds(10), trial: number) == true)
    rollout.reset()
    #expect(rollout.tryOut(chains, on: nil, until: .seconds(10), trial: number) == false)
    #expect(rollout.keep(chains, trial: number) == false)
    #expect((rollout.trial, rollout.local) == (nil, nil))
    #expect(rollout.tryOut(chains, on: [1], until: .seconds(10)) == true)
    #expect(rollout.keep(chains, trial: number) == false)
    #expect(rollout.keep(chains, trial: rollout.trial?.number) == true)
  }

  @Test("a trial expires at its deadline")
  func lapse() {
    var rollout = PolicyRollout()
    #expect(rollout.tryOut(chains, on: nil, until: .seconds(10)) == true)
    #expect(rollout.tick(now: .seconds(9)) == false)
    #expect(rollout.local == chains)
    #expect(rollout.tick(now: .seconds(10)) == true)
    #expect(rollout.local == nil)
    #expect(rollout.tick(now: .seconds(11)) == false)
  }

  @Test("a peer is sent updates until it runs its intended policy, including after a reset")
  func updates() {
    var rollout = PolicyRollout()
    #expect(rollout.update(for: 1, running: nil) == nil)
    #expect(rollout.keep(chains) == true)
    #expect(rollout.update(for: 1, running: nil)?.policy == chains)
    #expect(rollout.update(for: 1, running: chains) == nil)
    rollout.reset()
    let update = rollout.update(for: 1, running: chains)
    #expect(update == PolicyUpdate(policy: nil))
  }

  @Test("a peer that was sent a cancelled trial is not current until it confirms the revert")
  func takenBack() {
    var rollout = PolicyRollout()
    #expect(rollout.tryOut(chains, on: nil, until: .seconds(10)) == true)
    #expect(rollout.update(for: 1, running: nil)?.policy == chains)
    #expect(rollout.endTrial() == true)
    #expect(!rollout.isCurrent(1, running: nil) && rollout.isCurrent(2, running: nil))
    let update = rollout.update(for: 1, running: chains)
    #expect(update == PolicyUpdate(policy: nil) && !rollout.isCurrent(1, running: chains))
    #expect(rollout.update(for: 1, running: nil) == nil)
    #expect(rollout.isCurrent(1, running: nil))
  }

  @Test("peers are not sent the fields that only the MDS uses")
  func ownFields() {
    let own = Self.policy { $0.minFileBytes = 99 }
    #expect(PolicyRollout(kept: own).isCurrent(1, running: nil))
    let rollout = PolicyRollout(kept: own.over(chains))
    #expect(rollout.policy(for: 1) == chains && rollout.local == own.over(chains))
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
    var rollout = PolicyRollout()
    var table = PeerReportTable(address: "mds:2049", now: .zero)
    for (name, peer) in [("one", MemberID(1)), ("second", 2)] {
      var report = Reports.peer(name)
      report.policy = peer == 1 ? chains : nil
      _ = table.reported(report, by: peer, now: .zero)
    }
    #expect(rollout.tryOut(chains, on: nil, until: .seconds(10)) == true)
    let document = PolicyDocument(rollout, table, now: .seconds(4))
    #expect(document.nodes.map(\.name) == ["mds", "one", "second"])
    #expect(document.waiting.map(\.name) == ["second"])
    #expect(document.trial?.secondsLeft == 6)
    #expect(try PolicyDocument(json: document.json()) == document)
  }
}
