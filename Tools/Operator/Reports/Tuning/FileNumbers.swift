import AdminAPI

/// Assigns stable file IDs in a trace. The MDS restarts its own numbering when it restarts or when
/// it has not been polled for a while.
public struct FileNumbers: Sendable {
  /// Identifies a file across a change in the MDS's numbering.
  private struct Name: Hashable, Sendable {
    var path: String
    var size: UInt64
  }

  private var numbers: [Int: Int] = [:]
  private var previous: [Name: Int] = [:]
  private var latest: [Name: Int] = [:]
  private var count = 0

  /// Creates an empty mapping.
  public init() {}

  /// Discards the mapping of MDS file IDs after a failed poll, because the MDS may now reuse them.
  public mutating func resetServerIDs() {
    numbers = [:]
    previous.merge(latest) { $1 }
    latest = [:]
  }

  /// Replaces the MDS's file IDs in `document` with stable IDs.
  public mutating func renumber(_ document: inout ReadsDocument) {
    for index in document.files.indices {
      let file = document.files[index]
      let name = file.path.map { Name(path: $0, size: file.size) }
      let number = numbers[file.id] ?? name.flatMap { previous[$0] } ?? count
      if number == count { count += 1 }
      numbers[file.id] = number
      if let name { latest[name] = number }
      document.files[index].id = number
    }
    for index in document.reads.indices {
      document.reads[index].file = numbers[document.reads[index].file] ?? count
    }
  }
}
