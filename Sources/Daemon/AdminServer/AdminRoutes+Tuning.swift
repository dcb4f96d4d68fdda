import AdminAPI
import Hummingbird
import NIOCore
import Placement
import Telemetry

/// The routes that the tuning tools use.
extension AdminRoutes {
  func addTuning(to router: Router<AdminContext>) {
    router.get("v1/counts") { _, _ in
      guard let cluster = source.cluster else { return noCluster }
      return AdminResponses.json { try cluster.counts().json() }
    }
    router.get("v1/reads") { request, context in
      let text = request.uri.queryParameters["after"]
      return await respond(request, context) { cluster, _ throws(AdminRefusal) in
        let number = text.flatMap { Int($0) }
        guard text == nil || number != nil else {
          throw .invalid("'after' must be the 'next' value of the previous response")
        }
        let reads = await cluster.reads(after: number)
        return { try reads.json() }
      }
    }
    router.get("v1/decisions") { request, context in
      await respond(request, context) { cluster, _ throws(AdminRefusal) in
        let decisions = await cluster.decisions()
        return { try JSONText.encoded(decisions, isPretty: true) }
      }
    }
    addPolicy(to: router)
  }

  private func addPolicy(to router: Router<AdminContext>) {
    router.get("v1/policy") { _, _ in
      guard let cluster = source.cluster else { return noCluster }
      return AdminResponses.json { try cluster.policy().json() }
    }
    router.post("v1/policy") { request, _ in
      await change(request) { cluster throws(AdminRefusal) in
        let policyRequest = try await Self.policy(in: request)
        let document = try await cluster.run(policyRequest)
        return policy(document, after: "run", .accepted)
      }
    }
    router.delete("v1/policy") { request, _ in
      await change(request) { cluster throws(AdminRefusal) in
        policy(try await cluster.resetPolicy(), after: "reset")
      }
    }
    router.delete("v1/policy/trial") { request, _ in
      await change(request) { cluster throws(AdminRefusal) in
        policy(try cluster.endTrial(), after: "end trial")
      }
    }
  }

  private func policy(
    _ document: PolicyDocument, after action: String, _ status: HTTPResponse.Status = .ok
  ) -> Response {
    logger.notice(
      "placement policy changed through the admin API", metadata: ["action": "\(action)"])
    return AdminResponses.json(status) { try document.json() }
  }

  /// Parses and validates the policy request in a request body.
  private static func policy(in request: Request) async throws(AdminRefusal) -> PolicyRequest {
    let bytes = try await body(of: request)
    let request: PolicyRequest
    do {
      request = try PolicyRequest(json: bytes)
    } catch {
      throw .invalid(reason(error))
    }
    let value = JSONText.value(bytes)
    let names = Policy.Knob.allCases.map(\.name)
    try check(value, knows: ["policy", "peers", "trial_seconds", "trial"])
    try check(value?["policy"], knows: names)
    guard request.policy != Policy() else {
      throw .invalid(
        "policy must set at least one of \(names.joined(separator: ", ")); "
          + "use DELETE /v1/policy to remove the current policy")
    }
    return request
  }

  /// Returns the error message for a policy request that could not be decoded.
  private static func reason(_ error: any Error) -> String {
    if case DecodingError.dataCorrupted(let context) = error, !context.codingPath.isEmpty {
      return context.debugDescription
    }
    return
      "the body must be JSON such as {\"policy\": {\"upload_slots\": 8}, \"trial_seconds\": 60}"
  }
}
