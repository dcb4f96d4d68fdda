import NFSServer
import NFSState
import NFSv4
import Testing

/// A client that copies a 16-byte file over another asynchronously, in slices of four bytes.
struct LongCopy {
  let server = TestServer { $0.maxCopyBytes = 10 }
  let client: TestClient
  let source: MemoryTree.Object
  let target: MemoryTree.Object
  let reading: Stateid4
  let writing: Stateid4

  init(back: Bool = true) throws {
    client = try TestClient(server, back: back)
    source = server.tree.add("source", content: Array("0123456789abcdef".utf8), uid: 1000)
    target = server.tree.add("target", content: Array("target".utf8), uid: 1000)
    reading = try client.open(source, access: 1).stateid
    writing = try client.open(target, access: 2).stateid
  }

  var content: String { String(decoding: server.tree[target]?.content ?? [], as: UTF8.self) }

  /// Sends a COPY of the whole source.
  func ask(
    to offset: UInt64 = 0, by writing: Stateid4? = nil, isSynchronous: Bool = false
  ) throws -> COPY4resok {
    try client.run(
      COPY.self,
      COPY4args(
        srcStateid: reading, dstStateid: writing ?? self.writing, srcOffset: 0, dstOffset: offset,
        count: 0, consecutive: true, synchronous: isSynchronous, sourceServer: []),
      saved: source, on: target)
  }

  /// Starts the copy and returns its stateid.
  func begin() throws -> Stateid4 { try #require(try ask().response.callbackId) }

  /// Copies one slice, and runs `operation` while it is being written.
  /// - Returns: the status of `operation`.
  func copySlice(meanwhile operation: @escaping () throws -> Void) -> Nfsstat4? {
    var answer: Nfsstat4?
    let late = ChangesTests.Late { answer = status(operation) }
    server.tree.interlude.withLock { $0 = { late.run() } }
    server.copySlices(1)
    return answer
  }

  /// Returns the CB_OFFLOAD notices that were issued since the previous call.
  func notices() -> [CopyNotice] {
    server.directives().compactMap {
      if case .notifyCopy(let notice) = $0 { return notice }
      return nil
    }
  }
}
