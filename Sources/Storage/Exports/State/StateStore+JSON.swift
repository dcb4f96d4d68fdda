import FoundationEssentials

extension StateStore {
  /// Returns a JSON document that the server can do without; nil if it is missing or corrupt.
  /// - Throws: if a shared store cannot be read. That is temporary, unlike a disk error, and the
  ///   document must not be overwritten because of it.
  package func readJSON<Value: Decodable>(
    _ type: Value.Type, from name: String
  ) throws(StorageError) -> Value? {
    do throws(StateStoreError) {
      guard let bytes = try read(name) else { return nil }
      return try? JSONDecoder().decode(type, from: Data(bytes))
    } catch {
      if isShared { throw StorageError(error.description) }
      return nil
    }
  }

  package func writeJSON(_ value: some Encodable, to name: String) throws {
    try replace(name, with: Array(try JSONEncoder().encode(value)))
  }
}
