/// Stable storage for the named documents that the server needs again after a restart: files in
/// the state directory, or keys in etcd if another machine can take over.
///
/// Names consist of letters, digits, dots and hyphens. All methods may block, so do not call them
/// on an event loop. They are thread-safe, but the writes to one document must not overlap.
public protocol StateStore: Sendable {
  /// Where the documents are, for messages: "state_dir" or "etcd".
  var location: String { get }

  /// Whether a server on another machine may have written the documents, or may read them next.
  var isShared: Bool { get }

  /// Returns a document, or nil if it does not exist.
  /// - Throws: ``StateStoreError`` if it is unknown whether the document exists, or it cannot be
  ///   read.
  func read(_ name: String) throws(StateStoreError) -> [UInt8]?

  /// Replaces a document atomically and durably. After an error, either version may be stored.
  /// - Throws: ``StateStoreError`` if the store is full or unavailable.
  func replace(_ name: String, with bytes: [UInt8]) throws(StateStoreError)

  /// Adds bytes to an existing document. A crash may lose any suffix of the appended bytes.
  /// - Throws: ``StateStoreError`` if the store is full or unavailable.
  func append(_ bytes: [UInt8], to name: String) throws(StateStoreError)

  /// Makes the bytes durable that have been appended to a document.
  /// - Throws: ``StateStoreError`` if the store is full or unavailable.
  func flush(_ name: String) throws(StateStoreError)

  /// Removes a document if it exists.
  /// - Throws: ``StateStoreError`` if the store cannot be changed.
  func remove(_ name: String) throws(StateStoreError)
}

extension StateStore {
  /// Does nothing, which suits a store in which `append` is durable.
  public func flush(_ name: String) {}
}

/// A failure of a ``StateStore``. The description names the document and the cause.
public struct StateStoreError: Error, CustomStringConvertible {
  public let description: String

  public init(_ description: String) { self.description = description }
}
