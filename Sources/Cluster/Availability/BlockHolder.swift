import Support

/// A member and the subset of the requested blocks that it holds.
public struct BlockHolder: Hashable, Sendable {
  /// The member that holds the blocks.
  public var member: MemberID
  /// The blocks; never empty.
  public var blocks: BlockBitmap

  /// A member and the blocks it holds.
  public init(member: MemberID, blocks: BlockBitmap) {
    self.member = member
    self.blocks = blocks
  }
}
