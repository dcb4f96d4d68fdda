import BlockCache
import ClusterNode
import ClusterWire
import Foundation
import Lab
import NIOCore
import Support
import Testing

extension ProcessTests {
  @Suite("Verified blocks", .timeLimit(.minutes(3)))
  struct VerifiedBlockTests {
    /// What the compromised peer sends in place of the blocks of the file with that name.
    private enum Forgery: Int, CaseIterable {
      case altered, rehashed, misplaced, otherFile, stale

      /// The length of the file's blocks, which identifies them in the cache.
      var blockBytes: Int { self == .misplaced ? 256 << 10 : 1000 + rawValue }
    }

    /// A block in the cache of the compromised peer.
    private struct Record {
      var file: URL
      var segment: SegmentHeader
      var offset: Int
      var key: BlockKey
      var block: StoredBlock

      /// Replaces the block with one of the same length, under valid checksums.
      func replace(with forged: StoredBlock) throws {
        var bytes = try #require(RecordHeader(of: forged, key: key)).encoded(in: segment)
        bytes.writeBytes(forged.manifest)
        bytes.writeImmutableBuffer(forged.bytes)
        let handle = try FileHandle(forUpdating: file)
        try handle.seek(toOffset: UInt64(offset))
        try handle.write(contentsOf: Array(buffer: bytes))
        try handle.close()
      }
    }

    @Test(
      "a peer rejects altered, misplaced and stale blocks, and its clients read the right bytes")
    func forgedBlocks() async throws {
      let cluster = try await Cluster.create()
      var sizes = ["genuine": 500, "twin": Forgery.otherFile.blockBytes]
      for kind in Forgery.allCases {
        sizes["\(kind)"] = kind.blockBytes * (kind == .misplaced ? 2 : 1)
      }
      for (name, size) in sizes {
        try Data(noise(size)).write(to: URL(fileURLWithPath: cluster.exportPath + "/" + name))
      }
      let mds = try await cluster.mds.start()
      var compromised = try await cluster.peer.start()
      for name in sizes.keys { try await expectContents(of: name, at: compromised, cluster) }
      try await eventually("all blocks are on disk") { try records(cluster).count == 8 }
      let previous = try records(cluster)
      let update = noise(Forgery.stale.blockBytes)
      try Data(update).write(to: URL(fileURLWithPath: cluster.exportPath + "/stale"))
      // The MDS notices the change when the file is opened, and serves it once it has settled.
      try await eventually("the new version is on disk") {
        _ = try? await read("stale", at: compromised, cluster)
        return try records(cluster).contains { Array(buffer: $0.block.bytes) == update }
      }
      await compromised.kill()
      for record in try records(cluster) { try forge(record, from: previous) }
      compromised = try await cluster.peer.start()

      // A peer skips a sender after its first wrong block, until it is restarted.
      for kind in Forgery.allCases {
        let victim = try await cluster.strangerPeer.start()
        try await eventually("the victim knows what the other peer holds") {
          try await victim.entries("availability_versions") >= Double(sizes.count)
        }
        if kind == .altered {
          // A block from the disk of a restarted peer still has its manifest.
          try await expectContents(of: "genuine", at: victim, cluster)
          #expect(try await compromised.metric("sent_block_bytes_total") == 500)
          #expect(try await victim.metric("fetch_errors_total") == 0)
        }
        try await expectContents(of: "\(kind)", at: victim, cluster)
        try await eventually("the victim has rejected the \(kind) block") {
          try await victim.metric("corrupt_peer_blocks_total") > 0
        }
        try await eventually("the MDS has received a report") {
          try await mds.metric("corruption_reports_total") > 0
        }
        await victim.kill()
      }
    }

    private func forge(_ record: Record, from genuine: [Record]) throws {
      let size = record.block.uncompressedBytes
      guard let kind = Forgery.allCases.first(where: { $0.blockBytes == size }) else { return }
      switch kind {
      case .altered, .rehashed:
        let bytes = ByteBuffer(bytes: noise(size))
        var manifest = try #require(record.block.wire(index: 0)).manifest
        if kind == .rehashed { manifest.digests = [BlockSigner.digest(of: bytes)] }
        try record.replace(with: StoredBlock.compressing(bytes).attaching(manifest))
      case .misplaced, .otherFile, .stale:
        let other = genuine.first { $0.block.uncompressedBytes == size && $0.key != record.key }
        if let other { try record.replace(with: other.block) }
      }
    }

    private func records(_ cluster: Cluster) throws -> [Record] {
      let cache = cluster.cachePath + "/"
      var found: [Record] = []
      for path in try FileManager.default.subpathsOfDirectory(atPath: cache) {
        let file = URL(fileURLWithPath: cache + path)
        guard let data = try? Data(contentsOf: file) else { continue }
        var rest = ByteBuffer(bytes: data)
        guard let segment = try? SegmentHeader(decoding: &rest) else { continue }
        while let header = try? RecordHeader(decoding: &rest, in: segment),
          let payload = rest.readSlice(length: header.manifestBytes + header.storedBytes)
        {
          guard header.state == .live, let block = try? header.block(in: payload), !block.isLink
          else { continue }
          let offset = rest.readerIndex - header.recordBytes
          found.append(
            Record(file: file, segment: segment, offset: offset, key: header.key, block: block))
        }
      }
      return found
    }

    private func noise(_ count: Int) -> [UInt8] {
      Array(FileHandle(forReadingAtPath: "/dev/urandom")?.readData(ofLength: count) ?? Data())
    }

    private func read(_ name: String, at peer: Daemon, _ cluster: Cluster) async throws -> [UInt8] {
      try await peer.node.inside {
        try PeerReader(cluster, file: name, at: peer.node)
          .read(count: 1 << 20)
      }
    }

    private func expectContents(of name: String, at peer: Daemon, _ cluster: Cluster) async throws {
      let expected = try Data(contentsOf: URL(fileURLWithPath: cluster.exportPath + "/" + name))
      let bytes = Data(try await read(name, at: peer, cluster))
      #expect(bytes == expected, "\(name)")
    }
  }
}
