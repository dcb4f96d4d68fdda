/// Polls until a condition is true.
/// - Parameter what: a description of the condition, for the error message.
/// - Throws: ``LabError`` if the condition is still false after `limit`.
public func eventually(
  _ what: String, within limit: Duration = .seconds(20),
  isolation: isolated (any Actor)? = #isolation,
  _ condition: () async throws -> Bool
) async throws {
  let end = ContinuousClock.now + limit
  while try await !condition() {
    guard ContinuousClock.now < end else { throw LabError("timed out after \(limit): \(what)") }
    try await Task.sleep(for: .milliseconds(5))
  }
}
