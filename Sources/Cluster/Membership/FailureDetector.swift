import DequeModule
import GossipCipher
import Support

/// Failure detection: one direct probe at a time, and indirect probes for other members.
struct FailureDetector: Sendable {
  private var probe: Probe?
  private var nextProbeAt: Instant
  /// The sequence number of the last ping.
  private var sequence: UInt32
  private var relays: [UInt32: IndirectProbe] = [:]
  /// In order of their deadlines.
  private var relayOrder = Deque<UInt32>()

  init(now: Instant, random: inout some RandomNumberGenerator) {
    nextProbeAt = now
    sequence = UInt32.random(in: 0...(.max), using: &random)
  }

  /// When the current probe must be advanced, or the next one started.
  var probeDeadline: Instant { probe?.nextStepAt ?? nextProbeAt }
  /// When the first indirect probe must be advanced.
  var relayDeadline: Instant? { relayOrder.first.flatMap { relays[$0]?.nextStepAt } }
  var relayCount: Int { relays.count }

  // MARK: Direct probes

  /// Advances the current probe: asks other members after its timeout, and ends it at its deadline.
  /// - Returns: the member to suspect, if the probe failed.
  mutating func advanceProbe(context: inout SwimContext, random: inout some RandomNumberGenerator)
    -> MemberTable.Row?
  {
    if let probe, probe.stage == .pinged, probe.timeoutAt <= context.now {
      requestIndirectProbes(probe, context: &context, random: &random)
    }
    guard let probe, probe.verdictAt <= context.now else { return nil }
    self.probe = nil
    nextProbeAt = context.now
    return probe.stage == .replied ? nil : fail(probe, context: &context)
  }

  /// Abandons the current probe without suspecting its target.
  mutating func cancelProbe() { probe = nil }

  /// Probes the next member if a probe is due.
  mutating func startProbe(
    suspicions: [Suspicion], context: inout SwimContext, random: inout some RandomNumberGenerator
  ) {
    guard probe == nil, nextProbeAt <= context.now,
      let row = context.table.nextToProbe(using: &random)
    else { return }
    sequence &+= 1
    context.statistics.probes += 1
    context.disseminator.recordProbe(of: row.id)
    probe = Probe(
      sequence: sequence, target: row.id, sentAt: context.now,
      timeoutAt: context.now + context.local.health.scaled(context.settings.probeTimeout),
      verdictAt: context.now + context.local.health.scaled(context.settings.probeInterval))
    ping(row, suspicions: suspicions, context: &context)
  }

  /// Sends a ping with the current sequence number.
  private func ping(_ row: MemberTable.Row, suspicions: [Suspicion], context: inout SwimContext) {
    // Lifeguard's buddy system: a ping to a suspect carries the suspicion.
    let rumor = suspicions.first { $0.member == row.id }.map {
      EncodedRumor.suspect($0.member, incarnation: $0.incarnation, from: context.local.id)
    }
    context.send(
      .ping(sequence: sequence, target: row.id, context.local.load), to: row.record.gossip,
      first: (rumor.map { [$0] } ?? []) + context.local.summary)
  }

  private mutating func requestIndirectProbes(
    _ probe: Probe, context: inout SwimContext, random: inout some RandomNumberGenerator
  ) {
    let others = context.table.randomLive(
      context.settings.indirectProbes, except: probe.target, using: &random)
    for other in others {
      context.send(
        .pingRequest(sequence: probe.sequence, target: probe.target), to: other.record.gossip)
    }
    self.probe?.stage = .othersAsked
    self.probe?.askedCount = others.count
    self.probe?.nacksOwed = others.count
  }

  /// Handles a probe that got no ack. If the indirect probers did not reply either, the fault may
  /// be local.
  private func fail(_ probe: Probe, context: inout SwimContext) -> MemberTable.Row? {
    context.statistics.probesFailed += 1
    context.local.health.change(by: probe.askedCount > 0 ? probe.nacksOwed : 1)
    guard let row = context.table.row(of: probe.target), row.state.isLive else { return nil }
    return row
  }

  /// Handles an ack for this member's probe or for an indirect probe.
  mutating func handleAck(
    sequence: UInt32, subject: MemberID, isDirect: Bool, context: inout SwimContext
  ) {
    if let probe, probe.sequence == sequence, probe.target == subject, probe.stage != .replied {
      self.probe?.stage = .replied
      context.local.health.change(by: -1)
      if probe.stage == .othersAsked, !isDirect { context.statistics.probesSavedByOthers += 1 }
      if isDirect { recordRoundTrip(of: subject, context.now - probe.sentAt, context: &context) }
    } else if let relay = relays[sequence], relay.target == subject, isDirect {
      relays[sequence] = nil
      context.send(
        .ack(sequence: relay.requesterSequence, subject: subject, context.local.load),
        to: relay.requester)
    }
  }

  mutating func handleNack(sequence: UInt32) {
    guard let probe, probe.sequence == sequence, probe.nacksOwed > 0 else { return }
    self.probe?.nacksOwed -= 1
  }

  /// Updates the round-trip time, smoothed as in TCP (RFC 6298 §2.3).
  private func recordRoundTrip(of id: MemberID, _ time: Duration, context: inout SwimContext) {
    guard let slot = context.table.slot(of: id), let row = context.table[slot] else { return }
    let sample = Int64(max(1, time.wholeMicroseconds))
    let old = Int64(row.roundTripMicroseconds)
    let smoothed = old == 0 ? sample : old + (sample - old) / 8
    context.table[slot]?.roundTripMicroseconds = UInt32(clamping: max(1, smoothed))
  }

  // MARK: Indirect probes

  /// Probes `target` on behalf of a member whose direct probe timed out.
  mutating func handlePingRequest(
    sequence requesterSequence: UInt32, target: MemberID, from requester: GossipEndpoint,
    suspicions: [Suspicion], context: inout SwimContext
  ) {
    guard relays.count < context.settings.relayLimit else {
      context.statistics.workRefused += 1
      return
    }
    guard let row = context.table.row(of: target), row.state.isLive else {
      return context.send(.nack(sequence: requesterSequence), to: requester)
    }
    sequence &+= 1
    context.statistics.relays += 1
    relays[sequence] = IndirectProbe(
      target: target, requester: requester, requesterSequence: requesterSequence,
      nackAt: context.now + context.settings.probeTimeout * 4 / 5,
      expiresAt: context.now + context.settings.probeTimeout * 8 / 5)
    relayOrder.append(sequence)
    ping(row, suspicions: suspicions, context: &context)
  }

  /// Sends nacks and expires relays. All relays wait equally long before and after the nack, so the
  /// first in the queue is due first.
  mutating func advanceRelays(context: inout SwimContext) {
    while let first = relayOrder.first {
      guard let relay = relays[first] else {
        relayOrder.removeFirst()
        continue
      }
      guard relay.nextStepAt <= context.now else { return }
      relayOrder.removeFirst()
      if relay.nackSent {
        relays[first] = nil
      } else {
        relays[first]?.nackSent = true
        relayOrder.append(first)
        context.send(.nack(sequence: relay.requesterSequence), to: relay.requester)
      }
    }
  }
}
