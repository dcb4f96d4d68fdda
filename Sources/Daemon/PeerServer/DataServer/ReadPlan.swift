import NFSState
import NFSv4
import NIOCore
import XDR

/// One READ of a COMPOUND: its arguments, and the grant and blocks obtained so far.
struct ReadPlan: Sendable {
  /// The result of the READ.
  enum Outcome: Sendable {
    case data([ByteBuffer], eof: Bool)
    case refused(Nfsstat4)
  }

  /// The current filehandle as the client sent it, or nil if there is none.
  var handle: NfsFh4?
  var arguments: READ4args
  var key: GrantKey?
  var grant: Grant?
  /// The blocks that the READ covers, starting at `firstBlock`. A missing block is nil.
  var blocks: [ByteBuffer?] = []
  /// The positions in `blocks` of uncached parts of blocks, which the MDS sent for this READ.
  var parts: [Int] = []
  /// The most distant source that the READ had to wait for.
  var awaited = BlockSource.memory
  var firstBlock: UInt32 = 0
  /// The file offsets of the READ if it is sparse. `blocks` may then lack the bytes outside them.
  var sparse: Range<UInt64>?
  /// The number of bytes that the first element of `blocks` lacks at its start.
  var omittedBytes = 0
  /// The error status and its reason, once the READ has failed.
  private(set) var refusal: (status: Nfsstat4, reason: ReadFallbacks.Reason)?

  init(handle: NfsFh4?, arguments: READ4args) {
    self.handle = handle
    self.arguments = arguments
  }

  /// Fails the READ, unless it has already failed.
  mutating func refuse(_ reason: ReadFallbacks.Reason, _ status: Nfsstat4 = .NFS4ERR_PNFS_NO_LAYOUT)
  {
    refusal = refusal ?? (status, reason)
  }

  /// Returns the requested count, limited by the end of the file and by `limitBytes`.
  func byteCount(size: UInt64, limitBytes: Int) -> Int {
    guard arguments.offset < size else { return 0 }
    return Int(min(UInt64(arguments.count), size - arguments.offset, UInt64(limitBytes)))
  }

  /// Returns the blocks that the READ covers, or nil if it is empty or a block index would not fit
  /// in 32 bits.
  func blockRange(size: UInt64, blockBytes: Int, limitBytes: Int) -> ClosedRange<UInt32>? {
    let count = byteCount(size: size, limitBytes: limitBytes)
    guard count > 0 else { return nil }
    let first = arguments.offset / UInt64(blockBytes)
    let last = (arguments.offset + UInt64(count) - 1) / UInt64(blockBytes)
    guard let first = UInt32(exactly: first), let last = UInt32(exactly: last) else { return nil }
    return first...last
  }

  /// Returns the result, with the data as slices of the blocks.
  func outcome(blockBytes: Int, limitBytes: Int) -> Outcome {
    if let refusal { return .refused(refusal.status) }
    guard let grant else { return .refused(.NFS4ERR_PNFS_NO_LAYOUT) }
    let size = grant.file.size
    let count = byteCount(size: size, limitBytes: limitBytes)
    // Test the offset first, so that the sum cannot overflow.
    let eof = arguments.offset >= size || arguments.offset + UInt64(count) >= size
    guard count > 0 else { return .data([], eof: eof) }
    var slices: [ByteBuffer] = []
    slices.reserveCapacity(blocks.count)
    var left = count
    var start = Int(arguments.offset - UInt64(firstBlock) * UInt64(blockBytes)) - omittedBytes
    for block in blocks {
      guard let block else { return .refused(.NFS4ERR_PNFS_NO_LAYOUT) }
      let length = min(left, block.readableBytes - start)
      guard length > 0, let slice = block.getSlice(at: block.readerIndex + start, length: length)
      else { return .refused(.NFS4ERR_PNFS_NO_LAYOUT) }
      slices.append(slice)
      left -= length
      start = 0
    }
    guard left == 0 else { return .refused(.NFS4ERR_PNFS_NO_LAYOUT) }
    return .data(slices, eof: eof)
  }
}

extension ReadPlan {
  /// Finds the READs among the remaining operations without executing them. The scan stops at the
  /// first operation other than PUTFH or READ.
  static func lookAhead(_ decoder: XDRDecoder, operations: Int) -> [ReadPlan] {
    var decoder = decoder
    var plans: [ReadPlan] = []
    var handle: NfsFh4?
    for _ in 0..<operations {
      guard let number = try? decoder.uint32(), let opnum = NfsOpnum4(rawValue: number) else {
        break
      }
      switch opnum {
      case .OP_PUTFH:
        guard let arguments = try? PUTFH4args(from: &decoder) else { return plans }
        handle = arguments.object
      case .OP_READ:
        guard let arguments = try? READ4args(from: &decoder) else { return plans }
        plans.append(ReadPlan(handle: handle, arguments: arguments))
      default: return plans
      }
    }
    return plans
  }
}
