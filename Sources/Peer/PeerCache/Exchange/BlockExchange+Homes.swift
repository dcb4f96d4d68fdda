import ClusterNode
import ClusterRPC
import ClusterWire
import Support
import Swarm

/// Moves blocks that came from the MDS to their homes, so that the caches add up.
extension BlockExchange {
  /// Arranges for a block from the MDS to be kept by its home. Call it before storing the block.
  func findHome(for key: BlockKey, of file: BlockFile) {
    // A directory object is small, short-lived and of unknown size.
    guard !file.isDirectoryObject else { return }
    if otherHome(of: Chunk(of: key)) == nil {
      adopt(file.blocks([key.index]))
    } else {
      handoffs.withLock { $0.add(key.index, of: file) }
    }
  }

  /// Hands off the chunks that are due, now that another block has been stored.
  func handOff(afterStoring byteCount: Int) {
    let space = store.space
    for handoff in handoffs.withLock({ $0.stored(bytes: byteCount, in: space) }) {
      let indices = state.withLock { state in
        handoff.blocks.map(\.key).filter { state.holdings.contains($0) }.map(\.index)
      }
      guard !indices.isEmpty else { continue }
      let keep: @Sendable () -> Void = { self.adopt(handoff.file.blocks(indices)) }
      guard let home = otherHome(of: handoff.chunk) else {
        keep()
        continue
      }
      // A private file stays here unless a user of the home's node may read it too.
      gate.mayHandOff(handoff.file, to: home) { [self] isAllowed in
        guard isAllowed else { return keep() }
        let arguments = HANDOFF1args(file: handoff.file.wire, indices: indices)
        links.call(home, .HANDOFF, arguments, timeout: Self.locateTimeout) {
          if Self.opened($0, HANDOFF1res.self) ?? .HANDOFF1_REFUSED == .HANDOFF1_REFUSED { keep() }
        }
      }
    }
  }

  func handoffRequested(_ call: MemberCall) {
    guard let arguments = try? HANDOFF1args(xdr: call.body),
      let file = BlockFile(arguments.file),
      arguments.indices.allSatisfy({ $0 < file.blockCount })
    else { return call.refuse() }
    let isServing = state.withLock { !$0.exchange.isDraining } && verifier != nil
    guard isServing, mayKeep(file.version.file), !store.statistics.passThrough else {
      return call.reply(HANDOFF1res.HANDOFF1_REFUSED)
    }
    let blocks = file.blocks(arguments.indices)
    guard adopt(blocks) else { return call.reply(HANDOFF1res.HANDOFF1_FULL) }
    call.reply(HANDOFF1res.HANDOFF1_ADOPTED)
    step { state, now in
      let missing = blocks.map(\.key).filter { !state.holdings.contains($0) }.map(\.index)
      return state.exchange.take(missing, of: file, from: call.member, now: now)
    }
  }

  /// Returns whether this peer is one of the first `copies` homes of a block.
  func isHome(of key: BlockKey, copies: Int) -> Bool {
    let (homes, local) = homes
    return homes.includes(local, amongFirst: copies, of: Chunk(of: key))
  }

  private var homes: (homes: Homes, local: MemberID) {
    state.withLock { ($0.exchange.neighborhood.homes(), $0.exchange.neighborhood.local) }
  }

  /// Returns a chunk's home; nil if this peer has to keep the chunk itself.
  private func otherHome(of chunk: Chunk) -> MemberID? {
    let (homes, local) = homes
    // If this peer does not serve blocks, the home cannot fetch the chunk from it, so it keeps it.
    guard homes.contains(local) else { return nil }
    return homes.home(of: chunk).flatMap { $0 == local ? nil : $0 }
  }

  @discardableResult
  private func adopt(_ blocks: [(key: BlockKey, bytes: Int)]) -> Bool {
    guard !store.adopt(blocks) else { return true }
    counters.declinedBytes.wrappingAdd(blocks.reduce(0) { $0 + $1.bytes }, ordering: .relaxed)
    return false
  }
}
