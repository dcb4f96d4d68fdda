import GossipCipher
import Support

/// State transitions caused by alive, suspect, dead and left claims.
extension Swim {
  /// How a claim was received.
  enum Channel {
    /// As a rumor, which is forwarded.
    case gossip
    /// In a member list. Such claims are not new, so they are not forwarded. A dead claim about a
    /// live member only starts a suspicion: after a partition each side considers the other dead,
    /// and live members must get a chance to refute.
    case list
  }

  /// With this many claims queued, new members are left to anti-entropy. When thousands join
  /// together, it informs every member within seconds, whereas their rumors would take a minute to
  /// send and delay all others.
  private static let newMemberBacklog = 128

  // MARK: Alive

  /// Handles an alive claim.
  /// - Returns: whether it changed the member table.
  @discardableResult
  mutating func handleAlive(
    _ encoded: EncodedRecord, incarnation: UInt64, by channel: Channel,
    random: inout some RandomNumberGenerator
  ) throws(GossipError) -> Bool {
    if encoded.id == context.local.id {
      try handleLocalID(encoded, incarnation: incarnation, random: &random)
      return false
    }
    guard !excluded.contains(encoded.id) else { return false }
    guard let slot = context.table.slot(of: encoded.id), let row = context.table[slot] else {
      return try handleNewMember(encoded, incarnation: incarnation, by: channel, random: &random)
    }
    guard incarnation > row.incarnation else {
      if row.state == .dead, channel == .list { joiner.notifyDead(row, context: &context) }
      if incarnation == row.incarnation, encoded.boot != row.record.boot, row.state.isLive,
        channel == .gossip, !context.disseminator.claims.contains(.member(row.id))
      {
        // Two boots of one member have the same incarnation. The newer process raises its
        // incarnation when it receives this rumor.
        spreadRow(row, random: &random)
      }
      return false
    }
    guard incarnation <= row.incarnation + Rumor.incarnationStep else {
      context.statistics.implausible += 1
      return false
    }
    let record = try encoded.record()
    guard isCompatible(record) else { return false }
    let suspected = suspicions.first { $0.member == row.id }?.incarnation ?? 0
    accept(
      record, incarnation: incarnation, slot: slot, refutes: incarnation > suspected,
      random: &random)
    if channel == .gossip {
      context.spread(
        EncodedRumor.alive(encoded, incarnation: incarnation), on: .member(record.id),
        in: .claims, random: &random)
    }
    return true
  }

  private mutating func handleNewMember(
    _ encoded: EncodedRecord, incarnation: UInt64, by channel: Channel,
    random: inout some RandomNumberGenerator
  ) throws(GossipError) -> Bool {
    if let last = context.table.tombstoneIncarnation(of: encoded.id), incarnation <= last {
      return false
    }
    let record = try encoded.record()
    guard isCompatible(record) else { return false }
    guard context.table.insert(record, incarnation: incarnation, random: &random) != nil else {
      context.statistics.tableFull += 1
      return false
    }
    context.directives.append(.joined(record))
    antiEntropy.handleJoin(context: &context, random: &random)
    if channel == .gossip, context.disseminator.claims.count < Self.newMemberBacklog {
      context.spread(
        EncodedRumor.alive(encoded, incarnation: incarnation), on: .member(record.id),
        in: .claims, random: &random)
    }
    return true
  }

  private mutating func isCompatible(_ record: MemberRecord) -> Bool {
    if record.versions.overlaps(context.local.record.versions) { return true }
    context.statistics.versionsRefused += 1
    return false
  }

  /// Applies a higher incarnation of a known member.
  private mutating func accept(
    _ record: MemberRecord, incarnation: UInt64, slot: Int, refutes: Bool,
    random: inout some RandomNumberGenerator
  ) {
    guard let old = context.table[slot] else { return }
    let restarted = old.record.boot != record.boot
    if restarted {
      broadcaster.removeWindow(of: record.id)
      context.disseminator.removeLoad(of: record.id)
      if restarts.changed(record.id, from: old.record.boot, to: record.boot, now: now) {
        context.directives.append(.conflict(old.record, record))
      }
    }
    guard refutes || restarted else {
      // The record is newer than the stored one, but the suspicion is newer still.
      context.table.revive(slot: slot, record: record, incarnation: incarnation, random: &random)
      context.table.suspect(slot: slot)
      if old.record != record { context.directives.append(.updated(record)) }
      return
    }
    suspicions.removeAll { $0.member == record.id }
    context.table.revive(slot: slot, record: record, incarnation: incarnation, random: &random)
    if !old.state.isLive {
      context.directives.append(.joined(record))
    } else if restarted {
      context.directives.append(.failed(record.id, boot: old.record.boot))
      context.directives.append(.joined(record))
    } else if old.record != record || old.state == .suspect {
      context.directives.append(.updated(record))
    }
  }

  // MARK: Suspect, dead, left

  mutating func handleSuspect(
    _ id: MemberID, incarnation: UInt64, from reporter: MemberID,
    random: inout some RandomNumberGenerator
  ) {
    guard id != context.local.id else { return refute(incarnation, random: &random) }
    guard let slot = context.table.slot(of: id), let row = context.table[slot], row.state.isLive,
      isPlausible(incarnation, of: row)
    else { return }
    let rumor = EncodedRumor.suspect(id, incarnation: incarnation, from: reporter)
    if let index = suspicions.firstIndex(where: { $0.member == id }) {
      guard suspicions[index].confirm(incarnation: incarnation, from: reporter) else { return }
      suspicionsAt = min(suspicionsAt ?? suspicions[index].deadline, suspicions[index].deadline)
    } else {
      let suspicion = Suspicion(
        of: id, incarnation: incarnation, from: reporter, memberCount: context.clusterSize,
        settings: settings, now: now)
      suspicions.append(suspicion)
      suspicionsAt = min(suspicionsAt ?? suspicion.deadline, suspicion.deadline)
      context.table.suspect(slot: slot)
      context.directives.append(.suspected(id))
      // Notify the suspect directly, so that it can refute.
      if reporter == context.local.id {
        context.send(.gossip, to: row.record.gossip, first: [rumor])
      }
    }
    context.spread(rumor, on: .member(id), in: .claims, random: &random)
  }

  mutating func handleDead(
    _ id: MemberID, incarnation: UInt64, from reporter: MemberID, by channel: Channel,
    random: inout some RandomNumberGenerator
  ) {
    guard id != context.local.id else { return refute(incarnation, random: &random) }
    guard let slot = context.table.slot(of: id), let row = context.table[slot], row.state.isLive,
      isPlausible(incarnation, of: row)
    else { return }
    // Every death is preceded by a suspicion that all members hear of. If this member has not
    // suspected the target for long enough, the reporter was probably cut off itself.
    let suspicion = suspicions.first { $0.member == id }
    if channel == .list || suspicion?.mayBeOver(at: now) != true {
      let reporter = channel == .list ? context.local.id : reporter
      return handleSuspect(id, incarnation: incarnation, from: reporter, random: &random)
    }
    markDead(row, slot: slot, as: .dead, incarnation: incarnation)
    context.spread(
      EncodedRumor.dead(id, incarnation: incarnation, from: reporter), on: .member(id), in: .claims,
      random: &random)
  }

  mutating func handleLeft(
    _ id: MemberID, incarnation: UInt64, by channel: Channel,
    random: inout some RandomNumberGenerator
  ) {
    guard id != context.local.id else { return refute(incarnation, random: &random) }
    guard let slot = context.table.slot(of: id), let row = context.table[slot], row.state.isLive,
      isPlausible(incarnation, of: row)
    else { return }
    markDead(row, slot: slot, as: .left, incarnation: incarnation)
    if channel == .gossip {
      context.spread(
        EncodedRumor.left(id, incarnation: incarnation), on: .member(id), in: .claims,
        random: &random)
    }
  }

  private mutating func isPlausible(_ incarnation: UInt64, of row: MemberTable.Row) -> Bool {
    guard incarnation >= row.incarnation else { return false }
    if incarnation <= row.incarnation + Rumor.incarnationStep { return true }
    context.statistics.implausible += 1
    return false
  }

  mutating func markDead(
    _ row: MemberTable.Row, slot: Int, as state: MemberTable.State, incarnation: UInt64
  ) {
    let id = row.id
    context.table.markDead(slot: slot, as: state, incarnation: incarnation, now: now)
    suspicions.removeAll { $0.member == id }
    broadcaster.removeWindow(of: id)
    context.disseminator.removeLoad(of: id)
    let boot = row.record.boot
    context.directives.append(state == .left ? .left(id, boot: boot) : .failed(id, boot: boot))
  }

  /// Declares dead the suspects whose timeout has expired.
  mutating func expireSuspicions(random: inout some RandomNumberGenerator) {
    guard let due = suspicionsAt, due <= now else { return }
    for suspicion in suspicions where suspicion.deadline <= now {
      handleDead(
        suspicion.member, incarnation: suspicion.incarnation, from: context.local.id, by: .gossip,
        random: &random)
    }
    suspicionsAt = suspicions.map(\.deadline).min()
  }

  // MARK: This member

  /// Refutes a claim that this member is suspect, dead or gone, by raising its incarnation.
  private mutating func refute(
    _ claimed: UInt64, random: inout some RandomNumberGenerator
  ) {
    guard !context.local.isLeaving, claimed >= context.local.incarnation,
      context.local.raiseIncarnation(above: claimed, statistics: &context.statistics)
    else { return }
    context.statistics.refutations += 1
    context.local.health.change(by: 1)
    mustSendRecord = true
    context.spreadSelf(random: &random)
  }

  /// Handles a record with this member's ID, from this process, a previous one or a duplicate.
  private mutating func handleLocalID(
    _ encoded: EncodedRecord, incarnation claimed: UInt64,
    random: inout some RandomNumberGenerator
  ) throws(GossipError) {
    if encoded.boot == record.boot {
      // This is an echo of this member's record. A higher incarnation can only be forged.
      if claimed > context.local.incarnation { refute(claimed, random: &random) }
      return
    }
    let (refutes, reports) = duplicateID.saw(
      boot: encoded.boot, isAhead: claimed >= context.local.incarnation, now: now)
    if refutes, !context.local.isLeaving,
      context.local.raiseIncarnation(above: claimed, statistics: &context.statistics)
    {
      mustSendRecord = true
      context.spreadSelf(random: &random)
    }
    if reports { context.directives.append(.conflict(record, try encoded.record())) }
  }

  private mutating func spreadRow(
    _ row: MemberTable.Row, random: inout some RandomNumberGenerator
  ) {
    context.spread(
      EncodedRumor.alive(row.record, incarnation: row.incarnation), on: .member(row.id),
      in: .claims, random: &random)
  }
}
