import ClusterRPC
import ClusterWire
import Support
import Testing

@testable import ClusterControl

@Suite struct IdentityTableTests {
  private static let keys = JoinKeys([[1]])

  private struct Registry {
    var table = IdentityTable()

    /// Returns the name that the node gets, or the text of the refusal.
    @discardableResult
    mutating func join(
      _ node: UInt8, as name: String = "node", tokenOf owner: UInt8? = nil,
      isTemporary: Bool = false, allowsJoining: Bool = true, others: IdentityTable.Presence = .alive
    ) -> String {
      let keys = IdentityTableTests.keys
      let request = JOIN1args(
        request: [], keyDigest: [node], tokens: keys.codes(.token, [owner ?? node]), name: name,
        isTemporary: isTemporary)
      do {
        return try table.join(
          request, from: "10.0.0.\(node)", keys: keys, allowsJoining: allowsJoining, expiresAt: 100
        ) { _, _ in others }
      } catch {
        return "\(error)"
      }
    }
  }

  @Test("a new node gets the name of an absent node, but not that of one that may be alive")
  func replacement() {
    var registry = Registry()
    registry.join(1)
    #expect(registry.join(2, others: .doubtful) == "\(JoinRefusal1.unavailable)")
    #expect(registry.join(2, others: .absent) == "node")
    #expect(registry.table.find("node") == [2] && registry.table.excluded.isEmpty)
    #expect(registry.table.replaced == [1: 100])
    #expect(registry.join(1).hasPrefix("node-"))
    #expect(registry.table.replaced == [:])
  }

  @Test("a displaced node's certificate is refused until it joins again")
  func displacedNode() {
    var registry = Registry()
    registry.join(1)
    registry.join(2, as: "other")
    registry.table.displaceAbsentNode(limit: 1) { $0.rawValue == 1 }
    #expect(registry.table.replaced == [1: 100])
    #expect(registry.join(1) == "node")
    #expect(registry.table.replaced == [:])
  }

  @Test("the list of replaced nodes is bounded, and ends with their certificates")
  func replacedNodes() {
    var registry = Registry()
    for node in UInt8(1)...4 { registry.join(node, others: .absent) }
    #expect(registry.table.expireReplaced(now: 100, limit: 2) == 1)
    #expect(registry.table.replaced?.count == 2)
    #expect(registry.table.expireReplaced(now: 1_000_000) == 0)
    #expect(registry.table.replaced == [:])
  }

  @Test("another node's token admits no other public key")
  func stolenToken() {
    var registry = Registry()
    let result = registry.join(1, tokenOf: 2)
    #expect(result == "\(JoinRefusal1.wrongKey)")
  }

  @Test("a node whose certificate has expired returns under its name while new nodes may not join")
  func returning() {
    var registry = Registry()
    registry.join(1)
    registry.join(2)
    registry.table.revoke(2, keys: Self.keys)
    _ = registry.table.expire(now: 1_000_000)
    let name = registry.join(1, as: "other", allowsJoining: false)
    #expect(name == "node")
    let refusals = [registry.join(2), registry.join(3), registry.join(3, allowsJoining: false)]
    let expected: [JoinRefusal1] = [.revoked, .suspended, .disabled]
    #expect(refusals == expected.map(\.description))
  }

  @Test("a key that a revoked node received before the MDS did admits no new node")
  func revokedDuringRotation() {
    var registry = Registry()
    registry.join(1)
    let both = JoinKeys([[1], [2]])
    _ = registry.table.setTokens(both.codes(.token, [1]), of: 1, keys: Self.keys)
    registry.table.revoke(1, keys: Self.keys)
    registry.table.apply(both)
    #expect(registry.table.areExposed(JoinKeys([[2]]).codes(.identifier).values))
  }

  @Test("forgetting a node with a valid site certificate does not hide it")
  func forgottenSiteNode() {
    var table = IdentityTable()
    _ = table.saw(MemberIdentity(role: .peer, name: "a", id: 1), at: "10.0.0.1", hasSiteCA: true)
    table.forget(1)
    #expect(table.find("10.0.0.1") == [1])
  }

  @Test("suffixed, temporary and forgotten identities are released after their certificates")
  func release() {
    var registry = Registry()
    for node in UInt8(1)...3 { registry.join(node) }
    registry.join(4, as: "doctor", isTemporary: true)
    registry.join(5, as: "retired")
    registry.table.forget(5)
    _ = registry.table.expire(now: 100)
    #expect(Set(registry.table.records.values.map(\.name)).count == 5)
    #expect(registry.table.excluded == [5])
    _ = registry.table.expire(now: 1_000_000)
    #expect(Array(registry.table.records.keys) == [1])
  }

  @Test("neither another public key nor a temporary identity can renew")
  func renewal() {
    var registry = Registry()
    registry.join(1)
    registry.join(2, isTemporary: true)
    for id in [MemberID(1), MemberID(2)] {
      let name = try? registry.table.renew(id, keyDigest: [2], from: "", expiresAt: 200)
      #expect(name == nil)
    }
  }

  @Test("a name cannot divert a revocation by address or ID")
  func lookup() {
    var registry = Registry()
    registry.join(1)
    registry.join(2, as: "10.0.0.1")
    registry.join(3, as: "0000000000000001")
    #expect(registry.table.find("10.0.0.1") == [1])
    #expect(registry.table.find("0000000000000001") == [1])
  }

  @Test("members one step apart share their sending keys, also when revocations overlap")
  func gossipKeys() {
    var rotation = GossipKeyRotation.settled([0])
    let targets: [UInt8] = [1, 2, 2, 2, 2]
    for target in targets {
      let next = rotation.step(towards: [target])
      #expect(next.keys.contains(rotation.keys[0]) && rotation.keys.contains(next.keys[0]))
      rotation = next
    }
    #expect(rotation == .settled([2]))
  }
}
