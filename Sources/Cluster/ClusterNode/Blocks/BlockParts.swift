import BlockCache
import ClusterRPC
import ClusterWire
import NIOCore

extension Manifest1 {
  /// Files below this size are not matched one by one, because a part costs about 250 bytes in
  /// manifests, records and the index.
  public static let leastPartBytes = 512

  /// Divides a block into parts and hashes them.
  /// - Parameter boundaries: the ascending offsets at which files end. Others are ignored.
  /// - Returns: no parts if there would be only one.
  public static func parts(of plain: ByteBuffer, endingAt boundaries: [Int]) -> [Part] {
    let inner = boundaries.filter { (1..<plain.readableBytes).contains($0) }
    let edges = [0] + inner.prefix(partLimit - 1) + [plain.readableBytes]
    let sizes = zip(edges.dropFirst(), edges).map(-)
    var rest = plain
    var lengths = [Int]()
    for (position, size) in sizes.enumerated() {
      // Consecutive tiny files form one part.
      if position > 0, max(size, sizes[position - 1]) < leastPartBytes {
        lengths[lengths.count - 1] += size
      } else {
        lengths.append(size)
      }
    }
    return (lengths.count > 1 ? lengths : []).compactMap { rest.readSlice(length: $0) }.map {
      Part(byteCount: UInt32($0.readableBytes), digest: BlockSigner.digest(of: $0))
    }
  }

  /// Returns the bytes of each part of a block, as slices of `plain`.
  fileprivate func slices(of plain: ByteBuffer) -> [ByteBuffer] {
    var rest = plain
    return parts.compactMap { rest.readSlice(length: Int($0.byteCount)) }
  }

  /// Returns a verified block's parts in their stored form; none if it has only one.
  public func storedParts(of plain: ByteBuffer) -> [StoredBlock] {
    zip(parts, slices(of: plain)).map { part, bytes in
      var block = StoredBlock.compressing(bytes)
      block.bytes = block.bytes.compact
      block.digest = part.digest
      return block
    }
  }
}

extension Block1 {
  /// Creates the wire form of uncompressed bytes, and compresses them.
  public init(index: UInt32, compressing plain: ByteBuffer, manifest: Manifest1) {
    let block = StoredBlock.compressing(plain)
    self.init(
      index: index, encoding: UInt32(block.encoding.rawValue),
      uncompressedBytes: UInt32(block.uncompressedBytes), manifest: manifest, bytes: block.bytes)
  }

  /// The uncompressed bytes, which are not verified; nil if they are malformed.
  public var plain: ByteBuffer? {
    UInt8(exactly: encoding).flatMap(BlockEncoding.init).flatMap {
      try? StoredBlock(encoding: $0, uncompressedBytes: Int(uncompressedBytes), bytes: bytes)
        .decompressed()
    }
  }
}

extension MemberCall {
  /// Whether this is a FETCH that wants no data.
  public var isDescribeOnly: Bool { (try? FETCH1args(xdr: body))?.isDescribeOnly == true }

  /// Returns a block without the data that the FETCH does not ask for.
  public func needed(of block: Block1) -> Block1 {
    guard let arguments = try? FETCH1args(xdr: body) else { return block }
    var rest = block
    guard !arguments.isDescribeOnly else {
      rest.bytes = ByteBuffer()
      return rest
    }
    // The disk cache returns a block with parts uncompressed.
    let isPlain = block.encoding == BlockEncoding.plain.rawValue
    guard !block.manifest.parts.isEmpty, isPlain || !arguments.omitted.isEmpty,
      let plain = block.plain
    else { return block }
    var wanted = ByteBuffer()
    var omitted = Set(arguments.omitted)
    for (position, bytes) in zip(UInt32(0)..., block.manifest.slices(of: plain))
    where omitted.remove(position) == nil { wanted.writeImmutableBuffer(bytes) }
    return Block1(index: block.index, compressing: wanted, manifest: block.manifest)
  }
}
