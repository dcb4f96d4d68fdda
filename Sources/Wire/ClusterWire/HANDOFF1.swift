import XDR

/// Asks the home of a chunk to fetch its blocks from the caller and keep them for the cluster.
///
///     struct HANDOFF1args {
///         file1    file;
///         uint32_t indices<4>;   /* of the blocks, all in one chunk */
///     };
public struct HANDOFF1args: XDRCodable, Hashable, Sendable {
  public var file: BlockFile1
  public var indices: [UInt32]

  public init(file: BlockFile1, indices: [UInt32]) {
    self.file = file
    self.indices = indices
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    file = try BlockFile1(from: &decoder)
    indices = try decoder.array(limit: 4) { d throws(XDRError) in try d.uint32() }
  }

  public func encode(to encoder: inout XDREncoder) {
    file.encode(to: &encoder)
    encoder.array(indices) { $1.uint32($0) }
  }
}

/// The result of HANDOFF. The home replies before it fetches the blocks.
public enum HANDOFF1res: UInt32, XDREnumeration, Hashable, Sendable {
  case HANDOFF1_ADOPTED = 0
  /// Its cache is full of blocks that are in use, so nobody keeps these.
  case HANDOFF1_FULL = 1
  /// It may not cache the file or is draining. The caller keeps the blocks itself.
  case HANDOFF1_REFUSED = 2

  public static var xdrName: StaticString { "HANDOFF1res" }
}
