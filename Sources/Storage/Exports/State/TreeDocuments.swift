/// The documents of a state store on which the validity of filehandles depends.
package enum TreeDocuments {
  /// The generation of each export of a local directory.
  package static let exportGenerations = "exports.json"
  /// The generation of each exported file system.
  package static let fileSystemGenerations = "generations.json"

  /// Returns, by name, the documents that a tree has left in a state directory. A tree on another
  /// store that contains them accepts the same filehandles.
  /// - Throws: ``StateStoreError`` if a document exists but cannot be read.
  package static func read(
    inStateDirectory directory: String
  ) throws(StateStoreError) -> [String: [UInt8]] {
    let names = [FilehandleKey.document, exportGenerations, fileSystemGenerations]
    var documents: [String: [UInt8]] = [:]
    for name in names { documents[name] = try DirectoryStateStore(directory: directory).read(name) }
    return documents
  }
}
