import ClusterWire
import NFSv4
import NIOCore
import Support
import Swarm
import Testing

@testable import Origin

@Suite struct FilerReadsTests {
  private var reads = FilerReads()
  private let mib = 1 << 20

  /// Queues the chunks of a file, and returns their reads.
  @discardableResult
  private mutating func add(
    file number: UInt64, bytes: Int, blockBytes: Int = 256 << 10, isDirectory: Bool = false
  ) -> [FilerReads.Read] {
    let handle = NfsFh4(ByteBuffer(string: "\(number)"))
    let name = ObjectName(.directory, directory: handle, high: 1, low: 1)
    let file = BlockFile(
      version: FileVersion(file: FileID(high: 1, low: number), change: 1), size: UInt64(bytes),
      blockBytes: blockBytes, objectID: isDirectory ? .named(name) : .file(handle))
    let all = stride(from: 0, to: file.blockCount, by: 4).flatMap { first in
      let request = FetchRequest(
        file: file, indices: first..<min(first + 4, file.blockCount), isDemand: false)
      return FilerReads.reads(for: request, from: number << 32 | UInt64(first), by: MemberID(1))
    }
    for read in all { _ = reads.add(read) }
    return all
  }

  @Test("reads stay within the budget, and start together when half of it is free")
  mutating func steps() {
    add(file: 1, bytes: 32 * mib, blockBytes: mib)
    let first = reads.start(budgetBytes: 8 * mib)
    let tokens: [ExchangeToken] = first.flatMap(\.tokens).map { $0 & 0xFFFF }
    #expect(tokens == [0, 1, 2, 3, 4, 5, 6, 7])
    let counts = first.prefix(4).map { read in
      reads.finish(read)
      return reads.start(budgetBytes: 8 * mib).count
    }
    #expect(counts == [0, 0, 0, 4])
  }

  @Test("a directory needs no budget, and a small file does not wait for a large one's window")
  mutating func turns() {
    add(file: 1, bytes: 32 * mib)
    let first = reads.start(budgetBytes: 0)
    let small = add(file: 2, bytes: 1000)
    let directory = add(file: 3, bytes: 256 << 10, isDirectory: true)
    #expect(first.count == 1 && reads.start(budgetBytes: 0) == directory)
    reads.finish(first[0])
    #expect(reads.start(budgetBytes: 2 * mib).contains(small[0]))
  }

  @Test("a file that a call has asked for gets half of the link", arguments: [false, true])
  mutating func inUse(isAskedForFirst: Bool) {
    let large = add(file: 1, bytes: 32 * mib)
    reads = FilerReads()
    for number: UInt64 in 2...100 { add(file: number, bytes: 256 << 10) }
    if isAskedForFirst { reads.recordDemand(for: large[0].request.file) }
    add(file: 1, bytes: 32 * mib)
    if !isAskedForFirst { reads.recordDemand(for: large[0].request.file) }
    let started = reads.start(budgetBytes: 8 * mib)
    #expect(started.filter(large.contains) == Array(large.prefix(4)))
    #expect(started.count == 4 + 16)
  }

  @Test("nearby chunks of a file are read in their order")
  mutating func order() {
    let all = add(file: 1, bytes: 4 * mib)
    reads = FilerReads()
    for index in [2, 0, 3, 1] { _ = reads.add(all[index]) }
    #expect(reads.start(budgetBytes: 8 * mib) == all)
  }

  @Test("small files leave threads for calls that wait")
  mutating func threads() {
    for number: UInt64 in 1...100 { add(file: number, bytes: 1000) }
    #expect(reads.start(budgetBytes: mib).count == FilerReads.runningLimit)
  }

  @Test("a member cancels only its own reads, and nothing of them remains")
  mutating func cancel() {
    let all = add(file: 1, bytes: mib)
    let chunk = Chunk(of: all[0].request.keys[0])
    #expect(reads.cancel(chunk, of: MemberID(2)).isEmpty)
    #expect(reads.cancel(chunk, of: MemberID(1)) == all)
    #expect(reads.count == 0)
    let next = add(file: 2, bytes: mib)
    #expect(reads.start(budgetBytes: mib) == next)
  }
}
