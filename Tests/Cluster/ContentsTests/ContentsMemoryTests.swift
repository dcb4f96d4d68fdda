import Support
import Testing

@testable import Contents

@Suite struct ContentsMemoryTests {
  /// Returns a view in which `members` members have announced `versions` versions each.
  private func view(
    members: UInt64, versions: UInt64, _ blocks: (UInt64, UInt64) -> BlockBitmap
  ) throws -> ContentsView {
    var view = ContentsView(
      own: MemberID(rawValue: 0), limits: ContentsLimits(totalBytes: .max, memberBytes: .max))
    for member in 1...members {
      var sequence: UInt64 = 0
      for first in stride(from: UInt64(0), to: versions, by: 200) {
        sequence += 1
        _ = try view.apply(
          ContentsDelta.sample(
            sequence,
            (first..<min(first + 200, versions)).map {
              (version($0), .added(blocks(member, $0)))
            }),
          from: MemberID(rawValue: member), now: .zero)
      }
    }
    #expect(view.versionCount == Int(versions) && view.members.count == Int(members))
    return view
  }

  /// Checks that the measured memory use is at most the view's estimate, and that the estimate is
  /// close to it and at most `bound`.
  private func expect(_ view: ContentsView, atMost bound: Int) {
    let measured =
      view.claims.measuredBytes
      + view.members.count * (DigestTree.bucketCount * 8 + ContiguousArray<UInt64>.headerBytes)
      + view.views.capacity * MemoryLayout<MemberView?>.stride
    #expect(measured <= view.approximateBytes, "\(measured) bytes")
    #expect(view.approximateBytes <= bound && view.approximateBytes < 3 * measured, "\(measured)")
  }

  @Test(
    "a fully cached file takes 174 bytes and a member 2,816, whichever holds it",
    arguments: [(3, 10_000), (100, 400), (20, 2000)] as [(UInt64, UInt64)])
  func wholeFiles(members: UInt64, versions: UInt64) throws {
    func bytes(_ members: Int, _ versions: Int) -> Int {
      MemoryLayout<ContentsView>.size + 188_416 + 2816 * members + 174 * versions
    }
    let view = try view(members: members, versions: versions) { _, file in
      BlockBitmap(BlockRun(first: 0, last: UInt32(file % 40)))
    }
    expect(view, atMost: bytes(Int(members), Int(versions)))
    // Extrapolate to 10,000 files on 100 members, which would be too slow to test.
    #expect(bytes(100, 10_000) < 2_250_000)
  }

  @Test("100 members with different halves of a 100 GB file take at most 5.6 MB")
  func oneLargeFile() {
    var view = ContentsView(own: MemberID(rawValue: 0))
    for member in UInt64(1)...100 {
      // Each holds every second block, plus a run whose length depends on its ID.
      var blocks = comb(400_000)
      blocks.formUnion(BlockBitmap(BlockRun(first: 0, last: UInt32(member) * 2)))
      let slot = view.slot(adding: MemberID(rawValue: member)) ?? 0
      view.update(slot, version(1)) { $0 = blocks }
    }
    #expect(view.claims.claims(on: version(1))?.bitmapCount == 100)
    expect(view, atMost: 5_600_000)
  }

  @Test("an unshared half of a file takes at most 174 bytes per claim and per file")
  func manyHalves() throws {
    let view = try view(members: 20, versions: 500) { member, _ in
      var blocks = comb(384)
      blocks.insert(UInt32(member) * 2 + 1)
      return blocks
    }
    expect(view, atMost: 300_000 + 500 * 21 * 174)
  }

  @Test("members that hold the same part of a file share one bitmap")
  func sameHalves() throws {
    let view = try view(members: 100, versions: 100) { _, _ in comb(384) }
    expect(view, atMost: 510_000)
  }

  @Test("1,000 members take 208 extra bytes per version and 2,816 each")
  func thousandMembers() throws {
    let view = try view(members: 1000, versions: 100) { _, _ in blocks(0...99) }
    expect(view, atMost: 190_000 + 100 * (174 + 208) + 1000 * 2816)
  }
}
