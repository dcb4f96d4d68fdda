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
  /// - Throws: `invalid` for a malformed request, `absent` if it matches no peer, or `conflict` if
  ///   it does not fit the current trial or the policy cannot be stored.
  func run(_ request: PolicyRequest) async throws(AdminRefusal) -> PolicyDocument
  /// Handles `DELETE /v1/policy/trial`.
  /// - Throws: `absent` if no trial is running.
  func endTrial() throws(AdminRefusal) -> PolicyDocument
  /// Handles `DELETE /v1/policy`: reverts all nodes to their configuration files.
  /// - Throws: `conflict` if the stored policy cannot be read or written.
  func resetPolicy() async throws(AdminRefusal) -> PolicyDocument
}
