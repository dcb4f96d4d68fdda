import ClusterNode
import ClusterRPC
import ClusterWire
import NIOCore
import Support

/// Avoids transferring blocks that did not change between two versions of a file.
///
///     FETCH with the SHA-256 digest of the block in another version ─▶ a peer or the MDS
///                 match: the block's header without data ◀──┴──▶ mismatch: the whole block
///
/// The cached data is then verified against the new version's manifest like any other block.
extension BlockExchange {
  /// The result of a FETCH.
  struct Taken: Sendable {
    /// The reply, or nil if none arrived or it failed authentication.
    var reply: FETCH1res?
    /// Whether the data came from a cached version of the block.
    var isUnchanged = false
  }

  /// Sends a FETCH to a member.
  /// - Parameter completion: called once, asynchronously. If a block arrived, it may run on an
  ///   event loop.
  func take(
    _ key: BlockKey, from member: MemberID, _ arguments: FETCH1args,
    completion: @escaping @Sendable (Taken) -> Void
  ) {
    guard let former = store.otherVersion(of: key) else {
      return ask(member, arguments, mayBlock: false) { completion(Taken(reply: $0)) }
    }
    threads.submit { _ in
      let manifest = self.store.read(former)?.wire(index: key.index)?.manifest
      var arguments = arguments
      if let digest = manifest?.digest(of: key.index) { arguments.held = [digest] }
      self.ask(member, arguments, mayBlock: true) { reply in
        let taken = self.completed(reply, by: former)
        completion(taken)
        // The old version of the block is no longer needed.
        if case .block = taken.reply { self.store.remove(former, replacedBy: key) }
      }
    }
  }

  /// - Parameter mayBlock: whether `completion` may do disk I/O for any kind of reply.
  private func ask(
    _ member: MemberID, _ arguments: FETCH1args, mayBlock: Bool,
    completion: @escaping @Sendable (FETCH1res?) -> Void
  ) {
    links.call(member, .FETCH, arguments, timeout: Self.fetchTimeout) { result in
      let byteCount = Int(min(UInt64(arguments.file.blockBytes), arguments.file.size))
      let now = MonotonicClock.now()
      guard !mayBlock, self.allowance.withLock({ $0.take(byteCount, now: now) }) else {
        return self.threads.submit { _ in completion(Self.opened(result, FETCH1res.self)) }
      }
      let reply = Self.opened(result, FETCH1res.self)
      if case .block = reply { return completion(reply) }
      self.threads.submit { _ in completion(reply) }
    }
  }

  /// Fills in the data of an unchanged block from the cached version `former`.
  private func completed(_ reply: FETCH1res?, by former: BlockKey) -> Taken {
    guard case .block(var block) = reply, block.bytes.readableBytes == 0 else {
      return Taken(reply: reply)
    }
    // The old block may have been evicted. The fetch then fails and is retried.
    guard let held = store.read(former) else { return Taken() }
    let digest = held.wire(index: former.index)?.manifest.digest(of: former.index)
    guard digest == block.manifest.digest(of: former.index) else { return Taken(reply: reply) }
    guard (try? held.decompressed()) != nil else {
      store.drop(former)
      return Taken()
    }
    block.encoding = UInt32(held.encoding.rawValue)
    block.bytes = held.bytes
    return Taken(reply: .block(block), isUnchanged: true)
  }
}
