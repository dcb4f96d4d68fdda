import NFSv4
import NIOCore
import Testing

@testable import PeerCache

@Suite struct FileUsesTests {
  private func file(_ number: Int) -> NfsFh4 { NfsFh4(ByteBuffer(integer: number)) }

  @Test("the files that are read most are found among many that are read once")
  func heavy() {
    let uses = FileUses()
    for round in 0..<5_000 {
      uses.add(file(round), 1)
      if round % 10 == 0 { uses.add(file(-1), 100) }
    }
    let top = uses.take(2)
    #expect(top.first?.file == file(-1))
    #expect(top.first.map { $0.byteCount >= 50_000 } == true)
    #expect(top.count == 2)
    #expect(uses.take(2).isEmpty)
  }

  @Test("a file is listed after a single READ, and for as long as its next READ waits")
  func slow() {
    let uses = FileUses()
    for _ in 0..<3 {
      uses.read(100, of: file(1))
      #expect(uses.take(2).map(\.byteCount) == [100])
    }
    #expect(uses.take(2, isWaiting: true).map(\.file) == [file(1)])
    #expect(uses.take(2, isWaiting: false).isEmpty)
  }
}
