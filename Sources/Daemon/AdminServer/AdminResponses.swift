import AdminAPI
import Hummingbird
import NIOCore
import Telemetry

/// Builds HTTP responses: JSON for results and one line of plain text for errors.
enum AdminResponses {
  static func response(
    _ status: HTTPResponse.Status, _ type: String, bytes: [UInt8]
  ) -> Response {
    var headers: HTTPFields = [
      .contentType: type, .cacheControl: "no-store", .xContentTypeOptions: "nosniff",
    ]
    headers[.contentSecurityPolicy] = Dashboard.contentSecurityPolicy
    return Response(
      status: status, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(bytes: bytes)))
  }

  static func line(_ status: HTTPResponse.Status, _ text: String) -> Response {
    response(status, "text/plain; charset=utf-8", bytes: Array((text + "\n").utf8))
  }

  /// - Parameter make: encodes the body. It fails only for values that JSON cannot represent.
  static func json(
    _ status: HTTPResponse.Status = .ok, _ make: () throws -> [UInt8]
  ) -> Response {
    do {
      return response(status, "application/json", bytes: try make())
    } catch {
      return line(.internalServerError, "cannot encode the response: \(error)")
    }
  }

  static func health(_ health: Health, problems: [Problem]) -> Response {
    let more = problems.map { "\nwarning: \($0)" }.joined()
    return switch health {
    case .healthy: line(.ok, "ok" + more)
    case .unhealthy(let reason): line(.serviceUnavailable, reason + more)
    }
  }

  static func outcome(_ outcome: AdminOutcome) -> Response {
    switch outcome {
    case .done(let value): json { try JSONText.encoded(value, isPretty: true) }
    case .unknown:
      line(.notFound, "the MDS does not support this action itself; select peers with --peers")
    case .refused(let reason): line(.conflict, reason)
    }
  }

  static func refusal(_ refusal: AdminRefusal) -> Response {
    let status: HTTPResponse.Status =
      switch refusal {
      case .invalid: .badRequest
      case .absent: .notFound
      case .conflict: .conflict
      case .tooLarge: .contentTooLarge
      }
    return line(status, refusal.reason)
  }
}
