import NFSv4
import VFS
import XDR

/// A locked range of bytes.
package struct LockedRange: Hashable, Sendable {
  /// One more than the last byte that can be locked. A range that ends here has no end.
  private static let limit: UInt64 = 1 << 63
  static let wholeFile = LockedRange(bytes: 0..<limit, isExclusive: false)

  package var bytes: Range<UInt64>
  package var isExclusive: Bool

  package var range: LockRange {
    LockRange(offset: bytes.lowerBound, count: length == 0 ? .max : length)
  }

  /// The length in the form of NLM.
  var length: UInt64 { bytes.upperBound == Self.limit ? 0 : bytes.upperBound - bytes.lowerBound }
}

extension LockedRange {
  /// - Throws: NFS4ERR_INVAL or NFS4ERR_BAD_RANGE for an invalid range.
  package init(_ range: LockRange, isExclusive: Bool) throws(Nfsstat4) {
    guard range.count > 0 else { throw .NFS4ERR_INVAL }
    guard range.offset < Self.limit, range.count == .max || range.count <= Self.limit - range.offset
    else { throw .NFS4ERR_BAD_RANGE }
    bytes = range.offset..<(range.count == .max ? Self.limit : range.offset + range.count)
    self.isExclusive = isExclusive
  }

  /// Decodes an offset and a length in the form of NLM.
  init(isExclusive: Bool, from decoder: inout XDRDecoder) throws {
    let (offset, length) = (min(try decoder.uint64(), Self.limit - 1), try decoder.uint64())
    bytes = offset..<(length == 0 ? Self.limit : offset + min(length, Self.limit - offset))
    self.isExclusive = isExclusive
  }
}

extension [LockedRange] {
  /// Applies a LOCK or an UNLOCK as fcntl(2) does, and keeps the ranges sorted.
  package mutating func apply(_ new: LockedRange, isUnlock: Bool) {
    var pieces = isUnlock ? [] : [new]
    for old in self {
      for side in [0..<new.bytes.lowerBound, new.bytes.upperBound..<UInt64.max] {
        let rest = old.bytes.clamped(to: side)
        if !rest.isEmpty { pieces.append(LockedRange(bytes: rest, isExclusive: old.isExclusive)) }
      }
    }
    self = []
    for var piece in pieces.sorted(by: { $0.bytes.lowerBound < $1.bytes.lowerBound }) {
      if let last, last.isExclusive == piece.isExclusive,
        last.bytes.upperBound == piece.bytes.lowerBound
      {
        piece.bytes = removeLast().bytes.lowerBound..<piece.bytes.upperBound
      }
      append(piece)
    }
  }
}
