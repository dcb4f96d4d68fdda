import BlockCache
import BlockStore
import ClusterNode
import ClusterRPC
import ClusterWire
import NIOCore
import NIOPosix
import Support

/// Borrows and lends data that a peer has under another name than the one that is wanted. The MDS
/// arranges each loan, so a digest alone still gives no access. This class is thread-safe.
package final class BlockLoans: Sendable {
  /// How long a lender has to reply. The MDS sends the data after that.
  private static let timeout = TimeAmount.seconds(1)
  /// How long a lender is skipped after a failure, so that it delays only one round of requests.
  private static let failureBackoff = Duration.seconds(30)

  private let links: BlockLinks
  private let store: BlockStore
  private let threads: NIOThreadPool
  private let secret = TableLock<GrantSecret?>(nil)
  private let failed = TableLock(BoundedCache<MemberID, Bool>(capacity: 1024))

  init(links: BlockLinks, store: BlockStore, threads: NIOThreadPool) {
    self.links = links
    self.store = store
    self.threads = threads
  }

  var failedCount: Int { failed.withLock { $0.count } }

  /// Sets the key with which the MDS authenticates this peer's loans.
  package func setSecret(_ new: GrantSecret?) { secret.withLock { $0 = new } }

  func expire(now: Instant) {
    failed.withLock { $0.expire(unusedFor: Self.failureBackoff, now: now) }
  }

  /// Asks the lender for some pieces of a block.
  /// - Parameters:
  ///   - digests: those of all its pieces.
  ///   - completion: called on a thread that may block, with the verified pieces by position.
  func borrow(
    _ loan: Loan1, of digests: [[UInt8]],
    completion: @escaping @Sendable ([Int: StoredBlock]) -> Void
  ) {
    let positions = loan.positions.map { Int($0) }.filter(digests.indices.contains)
    guard failed.withLock({ $0[loan.lender] == nil }) else {
      return threads.submit { _ in completion([:]) }
    }
    let arguments = BORROW1args(digests: positions.map { digests[$0] }, code: loan.code)
    links.call(loan.lender, .BORROW, arguments, timeout: Self.timeout) { [self] result in
      let pieces = BlockExchange.opened(result.map { $0.compact }, BORROW1res.self)?.pieces ?? []
      threads.submit { [self] _ in
        var verified: [Int: StoredBlock] = [:]
        var hasFailed = pieces.isEmpty
        for (position, piece) in zip(positions, pieces) where piece.uncompressedBytes > 0 {
          verified[position] = Self.verified(piece, against: digests[position])
          if verified[position] == nil { hasFailed = true }
        }
        if hasFailed { failed.withLock { $0[loan.lender] = true } }
        completion(verified)
      }
    }
  }

  private static func verified(_ piece: BORROW1res.Piece, against digest: [UInt8]) -> StoredBlock? {
    guard let encoding = UInt8(exactly: piece.encoding).flatMap(BlockEncoding.init) else {
      return nil
    }
    let block = StoredBlock(
      encoding: encoding, uncompressedBytes: Int(piece.uncompressedBytes), bytes: piece.bytes)
    return (try? block.decompressed()).map(BlockSigner.digest) == digest ? block : nil
  }

  /// Answers BORROW.
  /// - Parameter onSent: receives the size of the data.
  func lend(_ call: MemberCall, isWilling: Bool, onSent: @escaping @Sendable (Int) -> Void) {
    guard let arguments = try? BORROW1args(xdr: call.body) else { return call.refuse() }
    let message = arguments.message(for: call.member)
    guard isWilling, secret.withLock({ $0 })?.isCode(arguments.code, for: message) == true else {
      return call.reply(BORROW1res(pieces: []))
    }
    threads.submit { [store] _ in
      let pieces = arguments.digests.map { digest in
        let block = store.read(digest: digest)
        return BORROW1res.Piece(
          encoding: UInt32(block?.encoding.rawValue ?? 0),
          uncompressedBytes: UInt32(block?.uncompressedBytes ?? 0),
          bytes: block?.bytes ?? ByteBuffer())
      }
      onSent(pieces.reduce(0) { $0 + $1.bytes.readableBytes })
      call.reply(BORROW1res(pieces: pieces))
    }
  }
}
