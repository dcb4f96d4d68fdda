import AdminAPI
import Reports
import Testing

@Suite struct FileNumbersTests {
  private func numbers(_ numbers: inout FileNumbers, _ files: [ReadsDocument.File]) -> [Int] {
    var document = ReadsDocument(
      next: 1, blockBytes: 1 << 16, files: files,
      reads: files.map { file in
        ReadsDocument.Read(
          time: 0, seconds: 0, peer: "1", file: file.id, offset: 0, length: 1, from: "mds",
          use: .waited)
      })
    numbers.renumber(&document)
    #expect(document.reads.map(\.file) == document.files.map(\.id))
    return document.files.map(\.id)
  }

  @Test("file IDs stay unique when the MDS restarts its numbering")
  func anew() {
    var known = FileNumbers()
    #expect(numbers(&known, [.init(id: 0, path: "/a", size: 1), .init(id: 1, size: 1)]) == [0, 1])
    #expect(numbers(&known, [.init(id: 1, size: 1), .init(id: 2, path: "/a", size: 1)]) == [1, 2])
    known.resetServerIDs()
    let files: [ReadsDocument.File] = [
      .init(id: 0, path: "/b", size: 1), .init(id: 1, path: "/a", size: 1), .init(id: 2, size: 1),
    ]
    #expect(numbers(&known, files) == [3, 2, 4])
  }
}
