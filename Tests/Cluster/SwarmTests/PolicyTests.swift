import Foundation
import Placement
import Testing

@testable import Swarm

@Suite struct PolicyTests {
  @Test("a policy changes only the settings that it specifies")
  func applied() {
    var policy = Policy()
    policy.turnLength = 3
    policy.uploadSlots = 8
    policy.originSlots = 9
    var peer = Exchange.Settings()
    var origin = OriginExchange.Settings()
    policy.apply(to: &peer)
    policy.apply(to: &origin)
    var expectedPeer = Exchange.Settings()
    expectedPeer.tracker.turnLength = 3
    expectedPeer.uploads.slots = 8
    #expect(peer == expectedPeer)
    var expectedOrigin = OriginExchange.Settings()
    expectedOrigin.policy = policy
    expectedOrigin.tracker.turnLength = 3
    expectedOrigin.uploads.slots = 9
    #expect(origin == expectedOrigin)
  }

  @Test("every field has a default within its bounds and round-trips as a number")
  func knobs() {
    #expect(Policy.defaults.problems.isEmpty)
    var copy = Policy()
    for knob in Policy.Knob.allCases {
      #expect(Policy.defaults[knob] != nil)
      copy[knob] = Policy.defaults[knob]
    }
    #expect(copy == .defaults)
  }

  @Test("an out-of-range value is reported under its configuration key")
  func outOfBounds() {
    var policy = Policy()
    policy.uploadSlots = 0
    policy.hedgeAfter = .seconds(90)
    #expect(
      policy.problems == [
        "upload_slots: read 0, expected 1 to 64",
        "hedge_after: read 90s, expected 10ms to 60s",
      ])
  }

  @Test("JSON uses the configuration's keys and omits unset fields")
  func encoded() throws {
    let encoder = JSONEncoder()
    encoder.keyEncodingStrategy = .convertToSnakeCase
    encoder.outputFormatting = .sortedKeys
    var policy = Policy()
    policy.hedgeAfter = .milliseconds(250)
    policy.directLoad = 2.5
    policy.minFileBytes = 1 << 40
    let bytes = try encoder.encode(policy)
    #expect(
      String(decoding: bytes, as: UTF8.self)
        == #"{"direct_load":2.5,"hedge_after":"250ms","min_file_bytes":1099511627776}"#)
    #expect(try decoded(String(decoding: bytes, as: UTF8.self)) == policy)
  }

  @Test(
    "JSON with a value out of bounds is refused",
    arguments: [
      #"{"upload_slots":0}"#, #"{"upload_slots":2.5}"#, #"{"hedge_after":300}"#,
      #"{"hedge_after":"1ms"}"#, #"{"min_file_bytes":-1}"#, #"{"min_file_bytes":1e30}"#,
    ])
  func refused(json: String) {
    #expect(throws: DecodingError.self) { try decoded(json) }
  }

  @Test("a stored policy with a key that no longer exists keeps its other keys")
  func unknownKey() throws {
    #expect(try decoded(#"{"fanout_cost":7,"upload_slots":3}"#) == decoded(#"{"upload_slots":3}"#))
  }

  private func decoded(_ json: String) throws -> Policy {
    let decoder = JSONDecoder()
    decoder.keyDecodingStrategy = .convertFromSnakeCase
    return try decoder.decode(Policy.self, from: Data(json.utf8))
  }
}
