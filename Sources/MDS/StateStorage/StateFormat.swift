import Exports

/// The version of all the documents in a state directory or in etcd. It rises when a release writes
/// something that the previous one would misread, but not for a document that it would ignore.
package enum StateFormat {
  /// The document that holds the version. It is empty while an import into etcd is incomplete.
  package static let documentName = "format"
  /// The version that this build writes, and the highest that it reads.
  private static let current = 1
  package static var document: [UInt8] { Array(String(current).utf8) }

  /// - Parameter stored: the contents of the document.
  /// - Throws: if the state is too new.
  static func check(_ stored: [UInt8]?, in location: String) throws(StateStoreError) {
    let text = String(decoding: stored ?? [], as: UTF8.self).filter { !$0.isWhitespace }
    guard !text.isEmpty, Int(text) ?? .max > current else { return }
    throw StateStoreError(
      "a newer version of p2pnfs wrote the state in \(location) (format \(text.prefix(20)), but "
        + "this one reads \(current)); nothing was changed. Install that version again, or "
        + "restore a backup"
    )
  }

  /// Checks a state directory before anything in it is changed. It blocks.
  package static func check(directory: String) throws(StateStoreError) {
    let location = "state_dir \(directory)"
    try check(try? DirectoryStateStore(directory: directory).read(documentName), in: location)
    guard !SQLiteRecoveryStore.isTooNew(stateDirectory: directory) else {
      throw StateStoreError(
        "a newer version of p2pnfs wrote \(SQLiteRecoveryStore.fileName) in \(location); nothing "
          + "was changed. Install that version again, or remove the file")
    }
  }
}
