import Availability
import BlockCache
import ClusterWire
import GossipCipher
import Membership
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import PeerDirectories
import Settings
import Support
import XDR

/// The targets that need no daemon. Each run starts from a fresh state.
enum FormatTargets {
  /// The input is a series of messages, each preceded by a byte that selects its recipient and a
  /// length byte. All recipients except the cipher get the message as plaintext, because a member
  /// with the gossip key can send them arbitrary bytes.
  static func gossip(_ input: [UInt8]) throws -> Bool {
    guard let local = GossipEndpoint(address: [10, 0, 0, 1], port: 1),
      let sender = GossipEndpoint(address: [10, 0, 0, 2], port: 1)
    else { return false }
    var random = SplitMix64(seed: 1)
    var swim = Swim(
      record: MemberRecord(id: 1, name: "a", role: .peer, gossip: local, service: local, boot: 1),
      settings: SwimPreset.lan.settings, now: .zero, random: &random)
    var view = AvailabilityView(local: 1)
    var pull: SyncPull?
    var rest = ByteBuffer(bytes: input)
    var now = Instant.zero
    var isValid = false
    while let (recipient, length) = rest.readMultipleIntegers(as: (UInt8, UInt8).self),
      let message = rest.readBytes(length: min(Int(length), rest.readableBytes))
    {
      switch recipient % 8 {
      case 0:
        var cipher = try DatagramCipher(keys: [Array(0..<32)], random: &random)
        _ = cipher.open(message, from: sender, now: now, random: &random)
      case 1:
        now += .seconds(1 + recipient / 8)
        _ = swim.tick(now: now, random: &random)
      case 2: try? view.apply(message, from: 2, now: now)
      case 3:
        guard let request = try? SyncRequest(decoding: message) else { continue }
        var holdings = Holdings(generation: 1)
        let version = FileVersion(file: FileID(high: 0, low: 0), change: 0)
        holdings.load([0, 1, 2, 900].map { BlockKey(version: version, index: $0) })
        _ = holdings.response(to: request)
      case 4:
        guard let response = try? SyncResponse(decoding: message),
          var current = pull ?? view.beginPull(from: 2, now: now)
        else { continue }
        try? view.receive(response, in: &current, now: now)
        pull = current.request != nil ? current : nil
      default:
        let directives = swim.receive(message, from: sender, now: now, random: &random)
        isValid = isValid || !directives.isEmpty
      }
    }
    return isValid
  }

  /// The input is one of the structures of RPCSEC_GSS, a principal or a stored intent.
  static func kerberos(_ input: [UInt8]) throws -> Bool {
    func decodes<Value: XDRCodable>(_ type: Value.Type) throws -> Bool {
      guard let encoded = try? Value(xdr: ByteBuffer(bytes: input)).xdr else { return false }
      guard try Value(xdr: encoded).xdr == encoded else {
        throw FuzzError("a \(type) changed when it was encoded and decoded")
      }
      return true
    }
    return try [
      decodes(RpcGssCred.self), decodes(RpcGssInitArg.self), decodes(RpcGssInitRes.self),
      decodes(KerberosPrincipal.self), decodes(IntentRecord.self),
    ].contains(true)
  }

  /// The input is an encoded directory object.
  static func directory(_ input: [UInt8]) throws -> Bool {
    guard let object = try? DirectoryObject(xdr: ByteBuffer(bytes: input)) else { return false }
    // Decoding discards unknown attribute numbers, so the input itself may differ.
    guard try DirectoryObject(xdr: object.xdr).xdr == object.xdr else {
      throw FuzzError("a directory object changed when it was encoded and decoded")
    }
    let name = ObjectName(.directory, directory: NfsFh4(ByteBuffer()), high: 1, low: 0)
    guard let directory = Directory(object, named: name) else {
      return false
    }
    for (entry, listed) in zip(object.entries, directory.entries) {
      var encoder = XDREncoder()
      listed.encodeAttributes(DirectoryObject.entryAttributes, to: &encoder)
      guard try Fattr4(xdr: encoder.finishContiguous()) == entry.attributes else {
        throw FuzzError("the attributes of an entry changed when they were copied")
      }
    }
    return !directory.entries.isEmpty
  }

  /// The input is an encoding, a 16-bit uncompressed length and a block's stored bytes. Those bytes
  /// are also compressed as if they were a file's contents.
  static func encoding(_ input: [UInt8]) throws -> Bool {
    var bytes = ByteBuffer(bytes: input)
    guard let (number, length) = bytes.readMultipleIntegers(as: (UInt8, UInt16).self),
      let encoding = BlockEncoding(rawValue: number)
    else { return false }
    guard try StoredBlock.compressing(bytes).decompressed() == bytes else {
      throw FuzzError("a block changed when it was compressed and decompressed")
    }
    let block = StoredBlock(encoding: encoding, uncompressedBytes: Int(length), bytes: bytes)
    return (try? block.decompressed()) != nil
  }

  /// The input is a segment header followed by records or by a checkpoint. Checksums are corrected
  /// first, because the fuzzer would never guess them.
  static func segment(_ input: [UInt8]) -> Bool {
    var file = ByteBuffer(bytes: input)
    file.correctChecksum(of: 0..<SegmentHeader.encodedBytes, seed: 0)
    var rest = file
    guard let header = try? SegmentHeader(decoding: &rest) else { return false }
    rest.correctChecksum(of: rest.readerIndex..<rest.writerIndex, seed: header.salt)
    let checkpoint = try? SegmentCheckpoint(decoding: rest, of: header)

    var scan = SegmentScan(of: header, from: SegmentHeader.encodedBytes, fileBytes: input.count)
    while case .header(let offset) = scan.step {
      file.correctChecksum(of: offset..<offset + RecordHeader.stateOffset, seed: header.salt)
      let bytes = file.getSlice(at: offset, length: RecordHeader.encodedBytes)
      scan.take(header: bytes ?? ByteBuffer(), verifying: header.queue == .main)
      guard case .payload(let start, let length) = scan.step else { continue }
      scan.take(payload: file.getSlice(at: start, length: length) ?? ByteBuffer())
    }
    for block in scan.blocks {
      var record =
        file.getSlice(at: Int(block.offset), length: Int(block.recordBytes)) ?? ByteBuffer()
      _ = try? StoredBlock(record: record, key: block.key, in: header)
      // Decompress the payload even if its checksum is wrong.
      guard let found = try? RecordHeader(decoding: &record, in: header) else { continue }
      _ = try? StoredBlock(
        encoding: found.encoding, uncompressedBytes: found.uncompressedBytes, bytes: record
      )
      .decompressed()
    }

    var index = BlockIndex(limits: BlockIndexLimits(quotaBytes: 1 << 20, freeSpaceFloorBytes: 0))
    _ = index.table.restore(
      header, queue: header.queue, bytes: checkpoint.map { Int($0.coveredBytes) } ?? input.count,
      recordCount: checkpoint.map { Int($0.recordCount) } ?? scan.recordCount,
      blocks: checkpoint?.blocks ?? scan.blocks, isCheckpointed: checkpoint != nil)
    index.table.finishRestoring(nextNumber: 0)
    _ = index.table.checkpoint(of: header.number)
    for key in index.table.keys { index.table.remove(key) }
    return !scan.blocks.isEmpty
  }

  /// The input is a node's configuration file or a policy file.
  static func configuration(_ input: [UInt8]) -> Bool {
    if let settings = try? NodeSettings.read(input, file: "/node.yml") {
      return !settings.summary.isEmpty
    }
    _ = try? PolicyFile.read(input, file: "/policy.yml")
    return false
  }
}

extension ByteBuffer {
  /// Overwrites the last eight bytes of a range with the XXH3 digest of the others.
  fileprivate mutating func correctChecksum(of range: Range<Int>, seed: UInt64) {
    guard range.upperBound <= writerIndex,
      let covered = getSlice(at: range.lowerBound, length: range.count - 8)
    else { return }
    setInteger(xxh3Hash64(covered, seed: seed), at: range.upperBound - 8)
  }
}
