import FilerClients
import NFSv4
import Support

/// What the nodes have found out about their rights at the followed filers.
///
/// A host without a valid finding waits, because a refusal would lose the writes that it has
/// cached. An export also makes hosts wait for a moment when it shows an object that could reveal a
/// right that they could not test so far, so that no host uses that object before it has been asked.
final class NodeGrants: Sendable {
  /// The kinds of witness that each file system lacks. Nil stands for those that are not listed.
  typealias Gaps = [Fsid4?: Set<Witness.Kind>]

  private struct Export {
    var epoch = UInt32.random(in: 1...(.max))
    var gaps = Gaps()
    var candidates: [FileAttributes] = []
  }

  private struct Node {
    var findings: [String: RightsCall.Finding]
    var heardAt: Instant
  }

  private struct State {
    var exports: [String: Export] = [:]
    var nodes: [HostAddress: Node] = [:]
    /// The exports in which a host has lost the options that it had.
    var changed: Set<String> = []
    var hasNewHosts = false
  }

  /// For how long after the start a node may still be on its way back.
  private static let returnTime = Duration.seconds(15)

  private let state = TableLock(State())
  private let now: @Sendable () -> Instant
  private let start: Instant

  init(now: @escaping @Sendable () -> Instant) {
    self.now = now
    start = now()
  }

  /// Never blocks.
  func options(of host: HostAddress, in pseudo: String) -> NamedClients.Match {
    state.withLock { state in
      guard let finding = state.nodes[host]?.findings[pseudo] else {
        return now() - start < Self.returnTime ? .pending : .failed
      }
      guard finding.epoch == nil || finding.epoch == state.exports[pseudo]?.epoch else {
        return .pending
      }
      return .known(finding.rights.options.map { [$0] } ?? [])
    }
  }

  /// - Parameter findings: nil to confirm the previous ones.
  /// - Returns: false if there are no previous ones.
  func record(_ findings: [String: RightsCall.Finding]?, of host: HostAddress) -> Bool {
    state.withLock { state in
      let previous: [String: RightsCall.Finding]? = state.nodes[host]?.findings
      guard let next = findings ?? previous else { return false }
      state.nodes[host] = Node(findings: next, heardAt: now())
      guard findings != nil, next != previous else { return true }
      state.hasNewHosts = true
      for (pseudo, old) in previous ?? [:] where old.rights.options != next[pseudo]?.rights.options
      {
        state.changed.insert(pseudo)
      }
      return true
    }
  }

  /// Forgets the nodes that have been silent for too long.
  /// - Returns: what has changed since the last call.
  func review() -> (changed: Set<String>, hasNewHosts: Bool) {
    let now: Instant = now()
    return state.withLock { state in
      for (host, node) in state.nodes where now - node.heardAt > RightsCall.lifetime {
        state.changed.formUnion(node.findings.keys)
        state.nodes[host] = nil
      }
      return (exchange(&state.changed, with: []), exchange(&state.hasNewHosts, with: false))
    }
  }

  // MARK: Witnesses

  /// Keeps an object as a candidate if it would close a gap. Never blocks.
  func saw(_ handle: NfsFh4, _ found: FileAttributes, in pseudo: String) {
    let kinds: Set<Witness.Kind> = Witness.kinds(of: found)
    state.withLock { state in
      guard let gaps = state.exports[pseudo]?.gaps else { return }
      let key: Fsid4? = gaps[found.fsid] == nil ? nil : found.fsid
      guard gaps[key]?.isDisjoint(with: kinds) == false else { return }
      var candidate: FileAttributes = found
      candidate.filehandle = handle.detached()
      state.exports[pseudo]?.gaps[key]?.subtract(kinds)
      state.exports[pseudo]?.candidates.append(candidate)
      state.exports[pseudo]?.epoch = .random(in: 1...(.max))
    }
  }

  /// Returns the candidates since the last call, and the epoch of the witnesses that include them.
  func takeCandidates(in pseudo: String) -> (candidates: [FileAttributes], epoch: UInt32) {
    state.withLock { state in
      let export: Export = state.exports[pseudo] ?? Export()
      state.exports[pseudo] = Export(epoch: export.epoch, gaps: export.gaps)
      return (export.candidates, export.epoch)
    }
  }

  /// Watches for the missing kinds of witness, unless candidates are waiting.
  func setGaps(_ gaps: Gaps, in pseudo: String) {
    state.withLock { state in
      if state.exports[pseudo]?.candidates.isEmpty == true { state.exports[pseudo]?.gaps = gaps }
    }
  }

  func keep(exports: Set<String>) {
    state.withLock { $0.exports = $0.exports.filter { exports.contains($0.key) } }
  }
}
