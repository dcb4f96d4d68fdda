extension Collection where Element: Sendable {
  /// Transforms all elements at once. The results are in the order of the elements.
  /// - Throws: the first error of `transform`, after the other calls have been cancelled and have
  ///   ended.
  @discardableResult
  public func concurrentMap<Value: Sendable>(
    _ transform: @escaping @Sendable (Element) async throws -> Value
  ) async throws -> [Value] {
    try await withThrowingTaskGroup(of: (index: Int, value: Value).self) { group in
      for (index, element) in enumerated() {
        group.addTask { (index, try await transform(element)) }
      }
      var results: [(index: Int, value: Value)] = []
      for try await result in group { results.append(result) }
      return results.sorted { $0.index < $1.index }.map(\.value)
    }
  }
}
