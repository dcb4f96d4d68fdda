import Availability
import ClusterWire
import NFSv4
import NIOCore
import Placement
import Support

@testable import Swarm

/// The block size in these tests.
let blockBytes = 256 * 1024

/// The metadata server.
let mds = MemberID(9000)

func member(_ number: UInt64) -> MemberID { MemberID(number) }

func neighbor(
  _ number: UInt64, zone: String? = nil, rack: String? = nil, isServing: Bool = true
) -> Neighbor {
  Neighbor(
    id: member(number), locality: Locality(zone: zone, rack: rack), isServing: isServing)
}

/// Version 1 of file number `file`.
func version(_ file: UInt64) -> FileVersion {
  FileVersion(file: FileID(high: ~file, low: file), change: 1)
}

func chunk(_ file: UInt64, _ number: UInt32 = 0) -> Chunk {
  Chunk(version: version(file), number: number)
}

func exchanged(_ file: UInt64, blocks: UInt32 = 4) -> BlockFile {
  BlockFile(
    version: version(file), size: UInt64(blocks) * UInt64(blockBytes), blockBytes: blockBytes,
    objectID: .file(NfsFh4(ByteBuffer(bytes: [7]))))
}

/// Returns a file whose first chunk is tracked by `trackerID`, among members in a single location.
func exchanged(at trackerID: UInt64, among members: [UInt64], blocks: UInt32 = 4) -> BlockFile {
  for file in UInt64(1)... {
    let best = Rendezvous.best(of: members.map(member), for: chunk(file))
    if best == member(trackerID) { return exchanged(file, blocks: blocks) }
  }
  preconditionFailure("\(trackerID) is none of the members")
}

extension BlockFile {
  func key(_ index: UInt32) -> BlockKey { BlockKey(version: version, index: index) }
}

extension Neighborhood {
  init(local: UInt64, of members: [Neighbor]) {
    self.init(local: members.first { $0.id == member(local) } ?? neighbor(local))
    for member in members { insert(member) }
  }
}

extension AvailabilityView {
  /// Applies an announcement, in a new generation, that `member` holds these blocks.
  mutating func learn(_ member: MemberID, holds keys: [BlockKey]) throws {
    var holdings = Holdings(generation: (summary(of: member)?.generation ?? 0) + 1)
    for key in keys { holdings.insert(key) }
    while let delta = holdings.takeDelta(limitBytes: 900) {
      try apply(delta, from: member, now: .zero)
    }
  }
}

extension [TableSize] {
  subscript(name: String) -> Int? { first { $0.name == name }?.entries }
}

extension [UploadDirective] {
  var sends: [ExchangeToken] {
    compactMap { if case .send(let token, _) = $0 { token } else { nil } }
  }
  var refusals: [ExchangeToken: FetchRefusal] {
    var all: [ExchangeToken: FetchRefusal] = [:]
    for case .refuse(let token, let refusal) in self { all[token] = refusal }
    return all
  }
}
