/// Polls until a condition is true. The interval is a tenth of the time waited so far, between 5
/// and 200 ms, so that a long wait leaves the CPU to the daemons.
/// - Parameter what: a description of the condition, for the error message.
/// - Throws: ``LabError`` if the condition is still false after `limit`.
public func eventually(
  _ what: String, within limit: Duration = .seconds(20),
  isolation: isolated (any Actor)? = #isolation,
  _ condition: () async throws -> Bool
) async throws {
  let start = ContinuousClock.now
  while try await !condition() {
    let waited = ContinuousClock.now - start
    guard waited < limit else { throw LabError("timed out after \(limit): \(what)") }
    try await Task.sleep(for: min(max(waited / 10, .milliseconds(5)), .milliseconds(200)))
  }
}
