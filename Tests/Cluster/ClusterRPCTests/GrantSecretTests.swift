import ClusterRPC
import Support
import Testing

@Suite struct GrantSecretTests {
  private let mds = GrantSecret()

  @Test("a peer accepts only the complete MAC of the same message")
  func verifies() {
    let code = mds.derived(for: 1).code(for: [1, 2])
    let peer = GrantSecret(mds.derived(for: 1).bytes)
    #expect(peer.isCode(code, for: [1, 2]))
    #expect(!peer.isCode(code, for: [1, 3]))
    #expect(!peer.isCode(Array(code.dropLast()), for: [1, 2]))
  }

  @Test("a member cannot make a grant for another member")
  func otherMember() {
    let local = mds.derived(for: 1)
    for forger in [local, local.derived(for: 2)] {
      #expect(!mds.derived(for: 2).isCode(forger.code(for: [1]), for: [1]))
    }
  }
}
