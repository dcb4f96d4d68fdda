import FoundationEssentials
import NIOCore
import Synchronization
import Telemetry
import Testing

@testable import AdminAPI
@testable import AdminServer
@testable import ClusterControl

/// A fake MDS with one file and one job.
private final class Cluster: ClusterSource {
  func refresh(_ path: String) {}
  let issued = Mutex<[JobRequest]>([])
  let policies = Mutex(PolicyRollout())

  func cluster() async -> ClusterDocument {
    var document = ClusterDocument()
    document.files = [.init(path: "/secret", bytesPerSecond: 1, peers: 1)]
    return document
  }

  func load(by grouping: LoadDocument.Grouping) -> LoadDocument {
    LoadDocument(by: grouping, seconds: 0, rows: [])
  }

  func map(_ path: String) async throws(AdminRefusal) -> FileMapDocument {
    guard path == "/a b&c" else { throw .absent("\(path): no such file") }
    return FileMapDocument(path: path, sizeBytes: 5, change: .max, isServable: true, reason: nil)
  }

  func why(_ path: String, client: String, user: String?) async throws(AdminRefusal)
    -> ChoiceDocument
  {
    throw .conflict("not today")
  }

  func clients() -> [ClientDocument] {
    [ClientDocument(address: "::1", name: "n", isPeer: false, leaseSecondsLeft: 9, sessions: 1)]
  }

  func expire(client: String) throws(AdminRefusal) {
    guard client == "::1" else { throw .absent("nobody") }
  }

  func issue(_ request: JobRequest) async throws(AdminRefusal) -> JobDocument {
    issued.withLock { $0.append(request) }
    return jobs()[0]
  }

  func jobs() -> [JobDocument] {
    [
      JobDocument(
        id: "x", action: .warm, paths: ["/a"], fileCount: 1, totalBytes: 5, ageSeconds: 0, peers: []
      )
    ]
  }

  func cancel(_ id: String) throws(AdminRefusal) -> JobDocument {
    guard id == "x" else { throw .absent("no running job has this ID") }
    return jobs()[0]
  }
}

/// The tuning methods of the fake MDS.
extension Cluster {
  func counts() -> CountsDocument {
    CountsDocument(time: 1, mds: .init(address: "m", egressBytes: 0, readBytes: 0), peers: [])
  }

  func reads(after number: Int?) async -> ReadsDocument {
    ReadsDocument(next: (number ?? 0) + 1, blockBytes: 1)
  }

  func decisions() async -> [DecisionDocument] { [] }

  func policy() -> PolicyDocument {
    PolicyDocument(
      policies.withLock { $0 }, PeerReportTable(address: "m", now: .zero), now: .zero)
  }

  func run(_ request: PolicyRequest) throws(AdminRefusal) -> PolicyDocument {
    guard policies.withLock({ $0.keep(request.policy) }) else { throw .conflict("another") }
    return policy()
  }

  func endTrial() throws(AdminRefusal) -> PolicyDocument { throw .absent("no policy is tried") }

  func resetPolicy() -> PolicyDocument {
    policies.withLock { $0.reset() }
    return policy()
  }
}

private struct NoIdentities: IdentitySource {
  func list() -> [IdentityDocument] { [] }
  func perform(_ action: IdentityAction, on node: String, by caller: String) async
    -> Result<[IdentityDocument], AdminRefusal>
  { .failure(.absent(node)) }
}

private struct Source: AdminSource {
  var identities: (any IdentitySource)? { NoIdentities() }
  let events = EventLog()
  var cluster: (any ClusterSource)?
  func status() -> StatusDocument {
    StatusDocument(role: "mds", version: "1", nfs: "127.0.0.1:2049", uptimeSeconds: 5)
  }
  func metrics() -> [MetricFamily] {
    [MetricFamily(name: "up", help: "Up.", kind: .gauge, samples: [.init(value: 1)])]
  }
  func health() -> Health { .healthy }
  func readiness() -> Health { .unhealthy(reason: "draining") }
  func problems() -> [Problem] {
    [Problem(.init("full", summary: "the disk is full", remedy: "free space"), subject: "/a")]
  }
  func configuration() -> [String: String] { ["role": "mds"] }
}

@Suite struct AdminRoutesTests {
  static let token = "a token of letters"

  @Test("health and readiness are separate checks, and both include warnings")
  func health() async throws {
    try await serving { client in
      let health = try await client.get("/healthz")
      let warning = "warning: the disk is full (/a); free space\n"
      #expect((health.status, text(health)) == (200, "ok\n" + warning))
      let readiness = try await client.get("/readyz")
      #expect((readiness.status, text(readiness)) == (503, "draining\n" + warning))
    }
  }

  @Test("a problem appears in the status and in the metrics, with its location and remedy")
  func problems() async throws {
    try await serving { client in
      let status = try StatusDocument(json: try await client.get("/v1/status").body)
      #expect(status.problems.map(\.description) == ["the disk is full (/a); free space"])
      let labels = #"node="mds",subject="/a",summary="the disk is full",remedy="free space""#
      #expect(text(try await client.get("/metrics")).contains("{kind=\"full\",\(labels)} 1\n"))
    }
  }

  @Test("query parameters are percent-decoded")
  func query() async throws {
    try await serving { client in
      let answer = try await client.get("/v1/map?path=%2Fa%20b%26c")
      #expect(try FileMapDocument(json: answer.body).path == "/a b&c")
      #expect(try await client.get("/v1/map?path=/b").status == 404)
      #expect(try await client.get("/v1/map").status == 400)
      #expect(try await client.get("/v1/why?path=/a&client=x").status == 409)
      #expect(try await client.get("/v1/events?after=x").status == 400)
      #expect(text(try await client.get("/v1/settings")).contains("\"role\" : \"mds\""))
    }
  }

  @Test("a malformed job request is rejected and starts no job")
  func jobs() async throws {
    let cluster = Cluster()
    try await serving(cluster) { client in
      let post = { (body: String) in
        try await client.using(Self.token).post("/v1/jobs", json: Array(body.utf8))
      }
      for body in [
        "", "{", "[]", "{\"action\": \"destroy\"}", "{\"action\": \"warm\", \"paths\": 1}",
      ] {
        let answer = try await post(body)
        #expect(answer.status == 400, "\(body)")
        #expect(text(answer).contains("warm, verify, evict"))
      }
      // If the misspelled 'peers' were ignored, the job would run on all peers.
      let mistyped = try await post(#"{"action": "evict", "paths": ["/"], "peer": ["b"]}"#)
      #expect(mistyped.status == 400 && text(mistyped).contains("unknown field 'peer'; valid"))
      let unset = try await post(#"{"action": "evict", "paths": ["/"], "peers": null}"#)
      #expect(unset.status == 400 && text(unset).contains("'peers' must not be null"))
      let job = "{\"action\": \"warm\", \"paths\": [\"/a\"], \"bytes_per_second\": 7}"
      #expect(try await post(job).status == 202)
    }
    #expect(
      cluster.issued.withLock { $0 } == [
        {
          var request = JobRequest(action: .warm, paths: ["/a"], bytesPerSecond: 7)
          request.peers = nil
          return request
        }()
      ])
  }

  @Test("an invalid policy is rejected with a reason and is not applied")
  func badPolicies() async throws {
    let cluster = Cluster()
    try await serving(cluster) { client in
      for (body, reason) in [
        ("", "JSON such as"), ("{}", "JSON such as"), ("{\"policy\": 1}", "JSON such as"),
        ("{\"policy\": {\"upload_slots\": 0}}", "upload_slots: expected 1 to 64"),
        ("{\"policy\": {\"hedge_after\": \"soon\"}}", "hedge_after: expected"),
        ("{\"policy\": {\"fanout\": 1}}", "unknown field 'fanout'; valid fields are min_file"),
        ("{\"policy\": {}}", "DELETE /v1/policy"),
        ("{\"policy\": {\"upload_slots\": 5}, \"peer\": [\"b\"]}", "unknown field 'peer'"),
        (
          "{\"policy\": {\"upload_slots\": 5}, \"trial_seconds\": null}",
          "'trial_seconds' must not be null"
        ),
      ] {
        let answer = try await client.using(Self.token).post(
          "/v1/policy", json: Array(body.utf8))
        #expect(answer.status == 400, "\(body)")
        #expect(text(answer).contains(reason), "\(text(answer))")
      }
      let job = Array("{\"policy\": {\"upload_slots\": 5}}".utf8)
      #expect(try await client.using("x").post("/v1/policy", json: job).status == 401)
      #expect(cluster.policies.withLock { $0.kept } == nil)
      #expect(try await client.using(Self.token).post("/v1/policy", json: job).status == 202)
      #expect(cluster.policies.withLock { $0.kept?.uploadSlots } == 5)
      #expect(try await client.using("x").delete("/v1/policy").status == 401)
      #expect(try await client.using(Self.token).delete("/v1/policy/trial").status == 404)
      #expect(try await client.using(Self.token).delete("/v1/policy").status == 200)
    }
    #expect(cluster.policies.withLock { $0.kept } == nil)
  }

  @Test("recorded reads continue from the position in the previous response")
  func reads() async throws {
    try await serving { client in
      let first = try await client.get("/v1/reads?after=7")
      #expect(try ReadsDocument(json: first.body).next == 8)
      #expect(try await client.get("/v1/reads?after=x").status == 400)
    }
  }

  @Test("clients can be listed, and expiring one requires the admin token")
  func clients() async throws {
    try await serving { client in
      let list = try ClientDocument.list(json: try await client.get("/v1/clients").body)
      #expect(list == Cluster().clients())
      #expect(try await client.using("another").delete("/v1/clients/::1").status == 401)
      #expect(try await client.using(Self.token).delete("/v1/clients/::1").status == 204)
      #expect(try await client.using(Self.token).delete("/v1/clients/1.2.3.4").status == 404)
    }
  }

  @Test("an action on the node itself rejects a request body")
  func ownAction() async throws {
    try await serving(Cluster()) { client async throws in
      let others = Array(#"{"peers": ["b"]}"#.utf8)
      #expect(try await client.using(Self.token).post("/v1/drain", json: others).status == 400)
      let large = Array(repeating: UInt8(32), count: 3 << 20)
      #expect(try await client.using(Self.token).post("/v1/drain", json: large).status == 413)
    }
  }

  @Test("a body beyond the limit is refused")
  func hugeBody() async throws {
    let cluster = Cluster()
    try await serving(cluster) { client in
      let answer = try await client.using(Self.token).post(
        "/v1/jobs", json: Array(repeating: 32, count: 33 << 20))
      #expect(answer.status == 413)
    }
    #expect(cluster.issued.withLock { $0.isEmpty })
  }

  @Test("starting or cancelling a job requires the admin token")
  func token() async throws {
    let cluster = Cluster()
    try await serving(cluster) { client async throws in
      let job = Array("{\"action\": \"drain\"}".utf8)
      #expect(try await client.using("x").post("/v1/jobs", json: job).status == 401)
      #expect(try await client.using("x").delete("/v1/jobs/x").status == 401)
      #expect(try await client.using(Self.token).delete("/v1/jobs/x").status == 200)
      #expect(try await client.using(Self.token).delete("/v1/jobs/y").status == 404)
    }
    #expect(cluster.issued.withLock { $0.isEmpty })
  }

  @Test("a peer refers cluster requests to the metadata server")
  func peer() async throws {
    try await serving(nil) { client in
      for path in ["/v1/cluster", "/v1/map?path=/a", "/v1/jobs"] {
        let answer = try await client.get(path)
        #expect(answer.status == 404)
        #expect(text(answer).contains("requests to the metadata server"))
      }
    }
  }

  @Test("every route under /v1 needs a token, and the read-only token changes nothing")
  func rights() async throws {
    guard case .object(let paths)? = JSONText.value(Dashboard.openAPI)?["paths"] else {
      Issue.record("no paths")
      return
    }
    try await serving { reader async throws in
      let anonymous = reader.using(nil)
      for (path, methods) in paths where path.hasPrefix("/v1/") && path != "/v1/openapi.json" {
        let path = path.filter { $0 != "{" && $0 != "}" }
        if methods["get"] != nil {
          #expect(try await anonymous.get(path).status == 401, "\(path)")
          #expect(try await anonymous.get("/\(path)/").status == 401, "\(path)")
        }
        for (client, status) in [(anonymous, 401), (reader, 403)] {
          #expect(try await client.post(path, json: []).status == status, "\(path)")
          #expect(try await client.delete(path).status == status, "\(path)")
        }
      }
    }
  }

  @Test("the read-only token shows the load by directory, but not by user")
  func load() async throws {
    try await serving { reader async throws in
      #expect(try await reader.get("/v1/load?by=directory").status == 200)
      for query in ["?by=user", "/?by=user", "?by=%75ser", "?%62y=user", "?by=user&by=directory"] {
        #expect(try await reader.get("/v1/load" + query).status >= 400, "\(query)")
      }
      #expect(try await reader.using(Self.token).get("/v1/load?by=user").status == 200)
      #expect(try await reader.get("/v1/load?by=host").status == 400)
    }
  }

  @Test("metrics and health checks omit subjects and reasons for a caller without a token")
  func redaction() async throws {
    try await serving { client in
      for path in ["/metrics", "/healthz", "/readyz"] {
        let body = text(try await client.using(nil).get(path))
        #expect(body.contains("the disk is full"))
        #expect(!body.contains("/a") && !body.contains("draining"), "\(body)")
      }
    }
  }

  @Test("every path in openapi.json is served")
  func description() async throws {
    let document = try JSONDecoder().decode(
      JSONValue.self, from: Data(Dashboard.openAPI))
    guard case .object(let paths)? = document["paths"] else {
      Issue.record("no paths")
      return
    }
    #expect(paths.count > 10)
    for action in AdminAction.allCases { #expect(paths["/v1/\(action.rawValue)"] != nil) }
    try await serving { client in
      for (path, methods) in paths where methods["get"] != nil {
        let path = path.replacing("{id}", with: "x")
        // Only a path without a route has an empty response body.
        let answer = try await client.get(path + "?path=%2Fa%20b%26c&client=::1")
        #expect(answer.status != 404 && !answer.body.isEmpty, "\(path)")
      }
    }
  }

  // MARK: -

  private func text(_ answer: AdminClient.Reply) -> String {
    String(decoding: answer.body, as: UTF8.self)
  }

  private func serving(
    _ cluster: Cluster? = Cluster(), _ body: (AdminClient) async throws -> Void
  ) async throws {
    try await withAdminServer(Source(cluster: cluster), token: Self.token) { client, _ in
      try await body(client)
    }
  }
}
