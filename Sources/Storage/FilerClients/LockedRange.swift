import NFSv4
import Support
import VFS
import XDR

/// A locked range of bytes.
package struct LockedRange: Hashable, Sendable {
  /// One more than the last byte that can be locked. A range that ends here has no end.
  private static let limit: UInt64 = 1 << 63
  static let wholeFile = LockedRange(bytes: 0..<limit, isExclusive: false)

  package var bytes: Range<UInt64>
  package var isExclusive: Bool

  package var range: LockRange { LockRange(first: bytes.lowerBound, last: last) }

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

  /// The offset of the last byte; `.max` for a range without an end.
  var last: UInt64 { length == 0 ? .max : bytes.upperBound - 1 }

  init(first: UInt64, last: UInt64, isExclusive: Bool) {
    bytes = min(first, last, Self.limit - 1)..<min(last, Self.limit - 1) + 1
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
  /// Returns the positions of the sorted ranges that overlap or adjoin some bytes.
  func indices(touching bytes: Range<UInt64>) -> Range<Int> {
    partitionPoint {
      $0.bytes.upperBound >= bytes.lowerBound
    }..<partitionPoint {
      $0.bytes.lowerBound > bytes.upperBound
    }
  }

  /// Applies a LOCK or an UNLOCK as fcntl(2) does, and keeps the ranges sorted.
  package mutating func apply(_ new: LockedRange, isUnlock: Bool) {
    let touched = indices(touching: new.bytes)
    func rest(of old: LockedRange?, in side: Range<UInt64>) -> LockedRange? {
      old.map { LockedRange(bytes: $0.bytes.clamped(to: side), isExclusive: $0.isExclusive) }
    }
    let pieces = [
      rest(of: self[touched].first, in: 0..<new.bytes.lowerBound), isUnlock ? nil : new,
      rest(of: self[touched].last, in: new.bytes.upperBound..<UInt64.max),
    ]
    var merged: [LockedRange] = []
    for case var piece? in pieces where !piece.bytes.isEmpty {
      if !isUnlock, merged.last?.isExclusive == piece.isExclusive {
        piece.bytes = merged.removeLast().bytes.lowerBound..<piece.bytes.upperBound
      }
      merged.append(piece)
    }
    replaceSubrange(touched, with: merged)
  }
}
