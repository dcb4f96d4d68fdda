import BlockCache
import BlockStore
import ClusterNode
import ClusterRPC
import ClusterWire
import NIOCore
import NIOPosix
import ONCRPC
import Support
import Swarm

/// Sends FETCH calls, and avoids transferring bytes that the cache has under another name.
///
///     FETCH the manifests ─▶ the cache has each digest ─────────────────────▶ block
///                            it lacks some ─▶ BORROW, if offered ─▶ FETCH the rest ─┘
///
/// The caller verifies the result like any other block. Only digests that the MDS has signed for
/// the file are looked up, so a member cannot find out what else this peer has.
package final class BlockRequester: Sendable {
  /// The result of a FETCH for one block.
  struct Fetched: Sendable {
    /// The reply, or nil if none arrived.
    var reply: FETCH1res?
    /// The stored and uncompressed sizes of the data that crossed the network.
    var received = (bytes: 0, uncompressedBytes: 0)
    /// The stored size of the data that a third member has lent.
    var borrowed: (lender: MemberID, bytes: Int)?
    /// Whether the block was put together here, instead of arriving as it is.
    private(set) var isAssembled = false

    init(_ reply: FETCH1res?) {
      self.reply = reply
      guard case .block(let block) = reply else { return }
      received = (block.bytes.readableBytes, Int(block.uncompressedBytes))
    }

    mutating func replace(by block: Block1) {
      reply = .block(block)
      isAssembled = true
    }
  }

  typealias Completion = @Sendable (_ index: UInt32, Fetched) -> Void

  package let loans: BlockLoans
  package let users = FetchUsers()
  private let links: BlockLinks
  private let store: BlockStore
  private let threads: NIOThreadPool
  private let history: TableLock<DuplicateHistory>

  /// - Parameter baseBytes: the size of an ordinary block.
  init(links: BlockLinks, store: BlockStore, threads: NIOThreadPool, baseBytes: Int) {
    history = TableLock(DuplicateHistory(baseBytes: baseBytes))
    self.links = links
    self.store = store
    self.threads = threads
    loans = BlockLoans(links: links, store: store, threads: threads)
  }

  /// Selects the connection for a block's chunk. Files start on different ones.
  func stripe(of index: UInt32, in file: BlockFile) -> Int {
    Int(file.version.file.high >> 33) + Int(index / Chunk.blockCount)
  }

  /// Requests blocks from a member.
  /// - Parameter completion: called once per block, asynchronously. If a block arrived, it may run
  ///   on the event loop of the connection.
  func send(
    _ request: FetchRequest, to member: MemberID, stripe: Int, verifier: BlockVerifier?,
    completion: @escaping Completion
  ) {
    var arguments = request.wire
    let isFar: Bool = member == BlockLinks.originLink && links.distance.isMDSFar
    let isDescribeOnly = history.withLock { $0.isWorthDescribing(request.file, isFar: isFar) }
    arguments.isDescribeOnly = isDescribeOnly
    ask(member, arguments, stripe: stripe) { [self] index, reply in
      let manifest: Manifest1
      var loan: Loan1?
      switch reply {
      case .block(let block) where isDescribeOnly && block.bytes.readableBytes == 0:
        manifest = block.manifest
      case .loan(let block, let offered) where member == BlockLinks.originLink:
        manifest = block.manifest
        loan = offered
      default: return completion(index, Fetched(reply))
      }
      // The MDS has chosen to send this block, so it must not redirect the request now.
      let rest = FETCH1args(
        file: request.file.wire, index: index, isDemand: request.isDemand,
        rank: member == BlockLinks.originLink ? 0 : request.rank.rawValue)
      let digests = manifest.pieces(of: index)
      if let loan, !digests.allSatisfy(store.contains(digest:)) {
        return loans.borrow(loan, of: digests) { [self] lent in
          let held = digests.indices.map { lent[$0] ?? store.read(digest: digests[$0]) }
          let byteCount = lent.values.reduce(0) { $0 + $1.bytes.readableBytes }
          complete(manifest, from: held, asking: member, for: rest) { index, result in
            var fetched = result
            if byteCount > 0 { fetched.borrowed = (loan.lender, byteCount) }
            completion(index, fetched)
          }
        }
      }
      guard digests.contains(where: store.contains(digest:)) else {
        return ask(member, rest, stripe: stripe) { completion($0, Fetched($1)) }
      }
      threads.submit { [self] _ in
        let isSigned = verifier?.isSigned(manifest, for: request.file.version) == true
        complete(
          manifest, from: digests.map { isSigned ? store.read(digest: $0) : nil }, asking: member,
          for: rest, completion)
      }
    }
  }

  /// Records a verified block before it is stored.
  func arrived(_ block: Block1, of file: BlockFile, isBorrowed: Bool) {
    guard DuplicateHistory.covers(file) else { return }
    let isNew =
      !isBorrowed
      && !block.manifest.pieces(of: block.index).contains(where: store.contains(digest:))
    history.withLock { $0.record(file, isNew: isNew) }
  }

  func expire(now: Instant) {
    history.withLock { $0.expire(now: now) }
    loans.expire(now: now)
  }

  var tableSizes: [TableSize] {
    [
      TableSize("fetched_files", history.withLock { $0.count }),
      TableSize("failed_lenders", loans.failedCount), TableSize("fetch_users", users.count),
    ]
  }

  /// Assembles a block from the cached parts in `held`, fetching the nil ones from `member`.
  private func complete(
    _ manifest: Manifest1, from held: [StoredBlock?], asking member: MemberID, for rest: FETCH1args,
    _ completion: @escaping Completion
  ) {
    if manifest.parts.isEmpty, let block = held[0]?.attaching(manifest).wire(index: rest.index) {
      var fetched = Fetched(nil)
      fetched.replace(by: block)
      return completion(rest.index, fetched)
    }
    let pieces = held.map { try? $0?.decompressed() }
    var rest = rest
    rest.omitted = pieces.indices.filter { pieces[$0] != nil }.map { UInt32($0) }
    guard !rest.omitted.isEmpty else { return ask(member, rest) { completion($0, Fetched($1)) } }
    let join: @Sendable (UInt32, FETCH1res?) -> Void = { index, reply in
      var (fetched, others, plain) = (Fetched(reply), ByteBuffer(), ByteBuffer())
      if case .block(let block) = reply {
        others = block.plain ?? others
      } else if pieces.contains(nil) {
        return completion(index, fetched)
      }
      for (part, piece) in zip(manifest.parts, pieces) {
        plain.writeImmutableBuffer(
          piece ?? others.readSlice(length: Int(part.byteCount)) ?? ByteBuffer())
      }
      fetched.replace(by: Block1(index: index, compressing: plain, manifest: manifest))
      completion(index, fetched)
    }
    if pieces.contains(nil) { ask(member, rest, completion: join) } else { join(rest.index, nil) }
  }

  private func ask(
    _ member: MemberID, _ arguments: FETCH1args, stripe: Int = 0,
    completion: @escaping @Sendable (_ index: UInt32, FETCH1res?) -> Void
  ) {
    links.call(
      member, .FETCH, arguments, replyCount: Int(arguments.count),
      credential: member == BlockLinks.originLink ? users.credential(for: arguments.file) : .none,
      stripe: stripe, timeout: BlockLinks.timeoutLimit
    ) { [self] offset, received in
      // A short reply is a slice of the TLS buffer, which would be copied if it were retained.
      let reply = BlockExchange.opened(received.map { $0.compact }, FETCH1res.self)
      let index = arguments.index + UInt32(offset)
      // A failure can be reported synchronously, and handling it starts the next request.
      guard case .success = received else { return threads.submit { _ in completion(index, nil) } }
      completion(index, reply)
    }
  }
}
