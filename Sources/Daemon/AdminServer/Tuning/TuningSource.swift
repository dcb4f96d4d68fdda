import AdminAPI

/// The queries and actions that the MDS offers to the tuning tools.
public protocol TuningSource: Sendable {
  /// Handles `GET /v1/counts`.
  func counts() -> CountsDocument
  /// Handles `GET /v1/reads`. Peers report their reads for as long as this is polled.
  /// - Parameter number: the `next` value of the previous response, or nil to start a recording.
  func reads(after number: Int?) async -> ReadsDocument
  /// Handles `GET /v1/decisions`: returns recent tracker decisions, newest first.
  func decisions() async -> [DecisionDocument]
  /// Handles `GET /v1/policy`.
  func policy() -> PolicyDocument
  /// Handles `POST /v1/policy`.
  func run(_ request: PolicyRequest) async throws(AdminRefusal) -> PolicyDocument
  /// Handles `DELETE /v1/policy/trial`.
  func endTrial() throws(AdminRefusal) -> PolicyDocument
  /// Handles `DELETE /v1/policy`: reverts all nodes to their configuration files.
  func resetPolicy() async throws(AdminRefusal) -> PolicyDocument
}
