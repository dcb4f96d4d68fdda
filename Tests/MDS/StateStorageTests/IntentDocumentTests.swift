import Exports
import Logging
import NFSSessions
import NFSState
import NIOCore
import StateStorage
import TestSupport
import Testing
import XDR

/// The journal of a single MDS, in `state_dir`.
@Suite struct IntentDocumentTests {
  private let directory = TemporaryDirectory()
  private let record: IntentRecord

  init() throws {
    record = .outcome(try CallID(xdr: ByteBuffer(repeating: 7, count: 24)), position: 3, .failed)
  }

  private func journal(in path: String) throws -> IntentDocument {
    try IntentDocument(store: DirectoryStateStore(directory: path), logger: Logger(label: "test"))
  }

  @Test("the next process gets the records, also if a crash has cut off the last one")
  func restart() throws {
    let first = try journal(in: directory.path)
    #expect(first.inheritedIntents.isEmpty && !first.coversDisks)
    #expect(first.write([record], replacing: true) && first.write([record], replacing: false))
    try DirectoryStateStore(directory: directory.path).append([0, 0, 0, 1, 7], to: "intents")
    #expect(try journal(in: directory.path).inheritedIntents == [record, record])
  }

  @Test("a disk that takes nothing holds up no change")
  func failure() throws {
    #expect(try journal(in: directory.path + "/missing").write([record], replacing: true))
  }
}
