import FoundationEssentials
import Testing

@testable import Etcd

/// Replies that a healthy etcd does not send on request. ProcessTests has tests with a real one.
@Suite struct EtcdReplyTests {
  private func value<Value>(of call: EtcdCall<Value>, _ json: String) throws -> Value {
    try call.value(of: .success(Data(json.utf8)))
  }

  @Test("omitted fields are read as zero, false or empty")
  func omitted() throws {
    let json = #"{"kvs":[{"key":"YQ==","create_revision":"2","mod_revision":"3"}]}"#
    let entry = try value(of: EtcdCall<EtcdEntry?>.get("a"), json)
    #expect(entry == EtcdEntry(key: "a", value: [], createRevision: 2, modRevision: 3, lease: 0))
    let outcome = try value(of: EtcdCall<EtcdOutcome>.transaction(then: []), "{}")
    #expect(!outcome.succeeded && outcome.entries.isEmpty)
  }

  @Test(
    "a malformed reply makes the outcome of a call unknown",
    arguments: ["", "<html>", #"{"TTL":"soon"}"#, #"{"TTL":"99999999999999999999"}"#])
  func malformed(json: String) {
    let error = #expect(throws: EtcdError.self) { try value(of: EtcdCall<Int>.timeToLive(1), json) }
    #expect(error?.kind == .unavailable)
  }

  @Test("an error after a renewal's result is ignored")
  func stream() throws {
    let json = #"{"result":{"TTL":"5"}}"# + "\n" + #"{"error":{"message":"EOF"}}"#
    #expect(try value(of: EtcdCall<Int>.keepAlive(1), json) == 5)
  }

  @Test(
    "an error is a refusal only if repeating the call cannot help",
    arguments: [
      (429, #"{"message":"etcdserver: mvcc: database space exceeded"}"#, .refused),
      (429, #"{"message":"etcdserver: too many requests"}"#, .unavailable),
      (404, #"{"error":{"message":"etcdserver: requested lease not found"}}"#, .leaseNotFound),
      (400, #"{"message":"etcdserver: key is not provided"}"#, .refused),
      (400, "<html>A proxy is in the way</html>", .unavailable),
    ] as [(Int, String, EtcdError.Kind)])
  func errors(status: Int, body: String, kind: EtcdError.Kind) {
    #expect(EtcdError(status: status, body: Data(body.utf8)).kind == kind)
  }
}
