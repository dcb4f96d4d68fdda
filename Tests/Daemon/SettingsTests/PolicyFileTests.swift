import Placement
import Settings
import Testing

@Suite struct PolicyFileTests {
  private func read(_ text: String) throws -> PolicyFile {
    try PolicyFile.read(Array(text.utf8), file: "policy.yml")
  }

  private func problems(_ text: String) -> String? {
    do {
      _ = try read(text)
      return nil
    } catch {
      return "\(error)"
    }
  }

  @Test("a policy file may contain only the placement and cache sections")
  func sections() throws {
    let file = try read(
      "placement: {upload_slots: 8}\ncache: {block_bytes: 128KiB}\n")
    var policy = Policy()
    policy.uploadSlots = 8
    #expect(file.policy == policy && file.blockBytes == 128 << 10)
    #expect(file.startupKeys == ["cache.block_bytes"])
  }

  @Test("a policy file may be a complete node configuration")
  func configuration() throws {
    let peer = try read(Minimal.peer + "\nplacement: {turn_length: 1}")
    #expect(peer.policy.turnLength == 1 && peer.startupKeys.isEmpty)
    #expect(peer.cacheBytes == 1 << 30)
    #expect(try read(Minimal.mds).policy == Policy())
  }

  @Test("an invalid policy file is rejected with a line number")
  func refused() {
    #expect(
      problems("placement:\n  upload_slot: 8\n")
        == "policy.yml:2: placement.upload_slot: unknown key, expected 'upload_slots'")
    #expect(problems("{}")?.hasPrefix("policy.yml:1: placement is required") == true)
    #expect(
      problems("role: peer\nplacement: {upload_slots: 8}")?.contains("mds is required") == true)
    #expect(problems("topology: {peers: 3}") != nil)
    #expect(problems("- a") != nil)
    #expect(problems("cache: {block_bytes: 100KiB}")?.contains("a power of two") == true)
  }
}
