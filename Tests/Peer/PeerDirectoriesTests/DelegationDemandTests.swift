import ClusterWire
import NFSv4
import NIOCore
import PeerDirectories
import Support
import Testing

@Suite struct DelegationDemandTests {
  private var demand = DelegationDemand()
  private let permissions = ListedFile.Class(.init(id: 1))

  private func file(
    _ number: Int, size: UInt64 = 1, flags: DirectoryObject.Flags? = nil, modified: Int64 = 0
  ) throws
    -> ListedFile
  {
    var attributes = FileAttributes()
    attributes.size = size
    attributes.timeModify = Nfstime4(seconds: modified, nseconds: 0)
    let handle = NfsFh4(ByteBuffer(string: "file \(number)"))
    var entry = DirectoryObject.Entry(
      name: [1], cookie: 3, handle: handle, attributes: Fattr4(attributes))
    entry.flags = flags ?? [.stable, .cacheable]
    let source = ObjectName(.directory, directory: handle, high: 1, low: 0)
    return try #require(ListedFile(entry, permissions, in: source))
  }

  @Test("only an open that follows a recent one asks for a delegation", arguments: [60, 200])
  mutating func reopening(seconds: Int) throws {
    let id = try file(0).id
    let first = demand.recordOpen(of: id)
    demand.expire(now: .seconds(seconds))
    let second = demand.recordOpen(of: id)
    #expect(!first && second == (seconds == 60))
  }

  @Test("large, changing and recently changed neighbours are left out")
  mutating func neighbours() throws {
    let files = try [
      file(0), file(1), file(2, size: 2 << 20), file(3, flags: []), file(4, modified: 3000),
    ]
    let chosen = demand.choose(files[0], with: files, limit: 256, date: 4000)
    #expect(chosen.map(\.id) == [files[0].id, files[1].id])
  }

  @Test("guesses stop unless their delegations are used", arguments: [false, true])
  mutating func guessing(areUsed: Bool) throws {
    let files = try (0..<200).map { try file($0) }
    var counts: [Int] = []
    for _ in 0..<20 {
      let chosen = demand.choose(files[0], with: files, limit: 256, date: 4000)
      for _ in chosen where areUsed { demand.recordUse() }
      counts.append(chosen.count)
    }
    #expect(counts.first == 200 && counts.last == (areUsed ? 200 : 1))
  }
}
