import BlockCache
import ClusterNode
import ClusterRPC
import ClusterWire
import NIOCore
import Support
import Swarm

/// Avoids transferring blocks that did not change between two versions of a file.
///
///     FETCH with the SHA-256 digest of the block in another version ─▶ a peer or the MDS
///                 match: the block's header without data ◀──┴──▶ mismatch: the whole block
///
/// The cached data is then verified against the new version's manifest like any other block.
extension BlockExchange {
  /// The result of a FETCH for one block.
  struct Fetched: Sendable {
    /// The reply, or nil if none arrived or it failed authentication.
    var reply: FETCH1res?
    /// Whether the data came from a cached version of the block.
    var isUnchanged = false
  }

  /// Sends a FETCH to a member.
  /// - Parameter completion: called once per block, asynchronously. If a block arrived, it may run
  ///   on an event loop.
  func send(
    _ request: FetchRequest, to member: MemberID,
    completion: @escaping @Sendable (_ index: UInt32, Fetched) -> Void
  ) {
    let keys = request.keys
    let previousOnes = keys.map { store.otherVersion(of: $0) }
    guard previousOnes.contains(where: { $0 != nil }) else {
      return ask(member, request.wire, mayBlock: false) {
        completion(keys[$0].index, Fetched(reply: $1))
      }
    }
    threads.submit { _ in
      var arguments = request.wire
      // Zeros stand for a block without a cached version, because they match no digest.
      arguments.held = previousOnes.map { previous in
        previous.flatMap { self.store.read($0)?.digest(at: $0.index) }
          ?? Array(repeating: 0, count: 32)
      }
      self.ask(member, arguments, mayBlock: true) { offset, reply in
        let key = keys[offset]
        guard let previous = previousOnes[offset] else {
          return completion(key.index, Fetched(reply: reply))
        }
        let fetched = self.completed(reply, by: previous)
        completion(key.index, fetched)
        // The old version of the block is no longer needed.
        if case .block = fetched.reply { self.store.remove(previous, replacedBy: key) }
      }
    }
  }

  /// - Parameter mayBlock: whether `completion` may do disk I/O for any kind of reply.
  private func ask(
    _ member: MemberID, _ arguments: FETCH1args, mayBlock: Bool,
    completion: @escaping @Sendable (_ offset: Int, FETCH1res?) -> Void
  ) {
    links.call(
      member, .FETCH, arguments, replyCount: Int(arguments.count), timeout: Self.fetchTimeout
    ) { offset, received in
      // A short reply is a slice of the TLS buffer, which would be copied if it were retained.
      let result = received.map { $0.compact }
      let byteCount = Int(min(UInt64(arguments.file.blockBytes), arguments.file.size))
      let now = MonotonicClock.now()
      guard !mayBlock, self.allowance.withLock({ $0.take(byteCount, now: now) }) else {
        return self.threads.submit { _ in completion(offset, Self.opened(result, FETCH1res.self)) }
      }
      let reply = Self.opened(result, FETCH1res.self)
      if case .block = reply { return completion(offset, reply) }
      self.threads.submit { _ in completion(offset, reply) }
    }
  }

  /// Fills in the data of an unchanged block from the cached version `previous`.
  private func completed(_ reply: FETCH1res?, by previous: BlockKey) -> Fetched {
    guard case .block(var block) = reply, block.bytes.readableBytes == 0 else {
      return Fetched(reply: reply)
    }
    // The old block may have been evicted. The fetch then fails and is retried.
    guard let held = store.read(previous) else { return Fetched() }
    let digest = held.digest(at: previous.index)
    guard digest == block.manifest.digest(of: previous.index) else { return Fetched(reply: reply) }
    guard (try? held.decompressed()) != nil else {
      store.drop(previous)
      return Fetched()
    }
    block.encoding = UInt32(held.encoding.rawValue)
    block.bytes = held.bytes
    return Fetched(reply: .block(block), isUnchanged: true)
  }
}

extension StoredBlock {
  fileprivate func digest(at index: UInt32) -> [UInt8]? {
    wire(index: index)?.manifest.digest(of: index)
  }
}
