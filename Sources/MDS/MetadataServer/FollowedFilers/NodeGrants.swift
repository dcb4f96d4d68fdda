import Exports
import FilerClients
import NFSv4
import Support

/// What the nodes have found out about their rights at the followed filers.
///
/// A host without a valid finding waits, because a refusal would lose the writes that it has
/// cached. It also waits for a moment when an export first shows an object that could reveal a
/// right that it could not test so far, so that it asks about that object before it uses it.
final class NodeGrants: Sendable {
  /// The kinds of witness that each file system lacks. Nil stands for those that are not listed.
  typealias Gaps = [Fsid4?: Set<Witness.Kind>]

  /// The nodes that have the same rights.
  struct Stored: Codable, Hashable, Sendable {
    var rights: [String: NodeRights]
    var hosts: Set<[UInt8]>
  }

  private struct Export {
    /// It is random, so that the epochs of an earlier run are not valid.
    var first = UInt32.random(in: 1...(.max / 2))
    /// The epoch at which each kind of witness was last added.
    var additions: [Witness.Kind: UInt32] = [:]
    var gaps = Gaps()
    var candidates: [RemoteSighting] = []

    var epoch: UInt32 { additions.values.max() ?? first }

    func accepts(_ finding: RightsCall.Finding) -> Bool {
      finding.openQuestions.allSatisfy {
        (additions[$0] ?? first) <= finding.epoch && finding.epoch <= epoch
      }
    }
  }

  private struct Node {
    var findings: [String: RightsCall.Finding]
    var heardAt: Instant
    var isRestored = false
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

  /// The rights of all nodes, in a form whose size depends on how many of them differ.
  var stored: [Stored] {
    let nodes: [HostAddress: Node] = state.withLock { $0.nodes }
    return Dictionary(grouping: nodes) { $0.value.findings.mapValues(\.rights) }.map {
      rights, hosts in
      Stored(rights: rights, hosts: Set(hosts.map { Array($0.key) }))
    }
  }

  /// Lets the rights of the previous run hold until the nodes are back. A new leader needs them to
  /// find out what has become of the changes that were in progress.
  func restore(_ stored: [Stored]) {
    let heardAt: Instant = start - (RightsCall.lifetime - Self.returnTime)
    state.withLock { state in
      for entry in stored {
        let node = Node(
          findings: entry.rights.mapValues { RightsCall.Finding(rights: $0) }, heardAt: heardAt,
          isRestored: true)
        for host in entry.hosts { state.nodes[HostAddress(host)] = node }
      }
    }
  }

  /// Never blocks.
  func options(of host: HostAddress, in pseudo: String) -> NamedClients.Match {
    state.withLock { state in
      guard let finding = state.nodes[host]?.findings[pseudo] else {
        return now() - start < Self.returnTime ? .pending : .failed
      }
      guard finding.openQuestions.isEmpty || state.exports[pseudo]?.accepts(finding) == true else {
        return .pending
      }
      return .known(finding.rights.options.map { [$0] } ?? [])
    }
  }

  /// Whether a host has had rights to an export, and has yet to ask about a new witness.
  func isAsking(_ host: HostAddress, about pseudo: String) -> Bool {
    state.withLock { $0.nodes[host]?.findings[pseudo] != nil }
      && options(of: host, in: pseudo) == .pending
  }

  /// - Parameter findings: nil to confirm the previous ones.
  /// - Returns: false if there are no previous ones.
  func record(_ findings: [String: RightsCall.Finding]?, of host: HostAddress) -> Bool {
    state.withLock { state in
      let previous: [String: RightsCall.Finding]? = state.nodes[host]?.findings
      guard let next = findings ?? previous,
        findings != nil || state.nodes[host]?.isRestored == false
      else { return false }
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

  /// Forgets the nodes that have been silent for too long. That revokes nothing, because it happens
  /// whenever a node is switched off. A peer's lease of an export ends by itself.
  /// - Returns: what has changed since the last call.
  func review() -> (changed: Set<String>, hasNewHosts: Bool) {
    let now: Instant = now()
    return state.withLock { state in
      for (host, node) in state.nodes where now - node.heardAt > RightsCall.lifetime {
        state.nodes[host] = nil
      }
      return (exchange(&state.changed, with: []), exchange(&state.hasNewHosts, with: false))
    }
  }

  // MARK: Witnesses

  /// Keeps an object as a candidate if it would close a gap. Never blocks.
  func saw(_ sighting: RemoteSighting, in pseudo: String) {
    let found: FileAttributes = sighting.attributes
    let kinds: Set<Witness.Kind> = Witness.Grantee(sighting)?.kinds ?? Witness.kinds(of: found)
    state.withLock { state in
      guard let gaps = state.exports[pseudo]?.gaps else { return }
      let key: Fsid4? = gaps[found.fsid] == nil ? nil : found.fsid
      guard gaps[key]?.isDisjoint(with: kinds) == false else { return }
      var candidate: RemoteSighting = sighting
      candidate.attributes.filehandle = sighting.handle.detached()
      candidate.handle = sighting.handle.detached()
      state.exports[pseudo]?.gaps[key]?.subtract(kinds)
      state.exports[pseudo]?.candidates.append(candidate)
      let next: UInt32 = (state.exports[pseudo]?.epoch ?? 0) &+ 1
      for kind in kinds.intersection(gaps[key] ?? []) {
        state.exports[pseudo]?.additions[kind] = next
      }
    }
  }

  /// Returns the candidates since the last call, and the epoch of the witnesses that include them.
  func takeCandidates(in pseudo: String) -> (candidates: [RemoteSighting], epoch: UInt32) {
    state.withLock { state in
      var export: Export = state.exports[pseudo] ?? Export()
      defer { state.exports[pseudo] = export }
      return (exchange(&export.candidates, with: []), export.epoch)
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
