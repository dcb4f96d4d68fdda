import GossipCipher

/// Handling of received datagrams.
extension Swim {
  mutating func count(_ error: GossipError) {
    if error == .otherFormat {
      context.statistics.otherFormat += 1
    } else {
      context.statistics.malformed += 1
    }
  }

  mutating func handle(
    _ datagram: SwimDatagram, from source: GossipEndpoint,
    random: inout some RandomNumberGenerator
  ) {
    guard !excluded.contains(datagram.sender) else { return }
    if datagram.sender == context.local.id {
      guard datagram.bootTag != context.local.bootTag else {
        context.statistics.localDatagrams += 1
        return
      }
      duplicateID.sent(bootTag: datagram.bootTag)
    }
    mustSendRecord = false
    let tableChanged = handleRumors(of: datagram, random: &random)
    let corrections = correctionsForSender(of: datagram)
    let hasReply = handleHead(
      of: datagram, from: source, corrections: corrections, tableChanged: tableChanged,
      random: &random)
    let unsent = hasReply ? [] : corrections
    let introduction =
      mustSendRecord ? [context.local.aliveRumor] : []
    guard !unsent.isEmpty || !introduction.isEmpty else { return }
    guard admitWork(1, for: source) else { return }
    context.send(.gossip, to: source, first: unsent + introduction)
  }

  /// - Returns: whether an alive claim changed the member table.
  private mutating func handleRumors(
    of datagram: SwimDatagram, random: inout some RandomNumberGenerator
  ) -> Bool {
    let channel: Channel =
      switch datagram.head {
      case .members, .syncEntries: .list
      default: .gossip
      }
    var tableChanged = false
    for rumor in datagram.rumors {
      switch rumor {
      case .alive(let incarnation, let encoded):
        do throws(GossipError) {
          if try handleAlive(encoded, incarnation: incarnation, by: channel, random: &random) {
            tableChanged = true
          }
        } catch {
          count(error)
        }
      case .suspect(let id, let incarnation, let reporter):
        handleSuspect(id, incarnation: incarnation, from: reporter, random: &random)
      case .dead(let id, let incarnation, let reporter):
        handleDead(id, incarnation: incarnation, from: reporter, by: channel, random: &random)
      case .left(let id, let incarnation):
        handleLeft(id, incarnation: incarnation, by: channel, random: &random)
      case .load(let id, let bootTag, let load):
        loadReporter.receive(
          load, of: id, bootTag: bootTag, forward: true, context: &context, random: &random)
      case .payload(let origin, let bootTag, let sequence, let payload):
        broadcaster.receive(
          payload, origin: origin, bootTag: bootTag, sequence: sequence, context: &context,
          random: &random)
      case .whois(let id):
        if id == context.local.id { mustSendRecord = true }
      }
    }
    return tableChanged
  }

  /// Returns the rumors that the sender needs first: a request for its record if it is unknown, or
  /// this member's conflicting view of it.
  private func correctionsForSender(of datagram: SwimDatagram) -> [[UInt8]] {
    let (sender, incarnation) = (datagram.sender, datagram.incarnation)
    // A sender that included its record and is still unknown was refused, so do not ask again.
    let introduced = datagram.rumors.contains {
      if case .alive(_, let encoded) = $0 { encoded.id == sender } else { false }
    }
    let whois = introduced ? [] : [EncodedRumor.whois(sender)]
    if sender == context.local.id { return whois }
    guard let row = context.table.row(of: sender) else {
      if let last = context.table.tombstoneIncarnation(of: sender), incarnation <= last {
        return [EncodedRumor.dead(sender, incarnation: last, from: context.local.id)]
      }
      return whois
    }
    guard incarnation <= row.incarnation else { return whois }
    guard row.state.isLive else { return row.state == .left ? [] : [context.entry(for: row)] }
    if UInt32(truncatingIfNeeded: row.record.boot) != datagram.bootTag {
      return [context.entry(for: row)]
    }
    if let suspicion = suspicions.first(where: { $0.member == sender }) {
      return [
        EncodedRumor.suspect(sender, incarnation: suspicion.incarnation, from: context.local.id)
      ]
    }
    return []
  }

  /// - Returns: whether a reply that includes `corrections` was sent.
  private mutating func handleHead(
    of datagram: SwimDatagram, from source: GossipEndpoint, corrections: [[UInt8]],
    tableChanged: Bool,
    random: inout some RandomNumberGenerator
  ) -> Bool {
    let sender = datagram.sender
    switch datagram.head {
    case .ping(let sequence, let target, let load):
      loadReporter.receive(
        load, of: sender, bootTag: datagram.bootTag, forward: false, context: &context,
        random: &random)
      guard target == context.local.id, sender != context.local.id, admitWork(1, for: source) else {
        return false
      }
      acknowledge(sequence, to: source, corrections: corrections)
      return true
    case .ack(let sequence, let subject, let load):
      loadReporter.receive(
        load, of: sender, bootTag: datagram.bootTag, forward: false, context: &context,
        random: &random)
      failureDetector.handleAck(
        sequence: sequence, subject: subject, isDirect: subject == sender, context: &context)
    case .nack(let sequence): failureDetector.handleNack(sequence: sequence)
    case .pingRequest(let sequence, let target):
      guard admitWork(2, for: source) else { return false }
      failureDetector.handlePingRequest(
        sequence: sequence, target: target, from: source, suspicions: suspicions, context: &context)
    case .gossip, .syncSame: break
    case .join:
      guard !context.local.isLeaving, admitWork(4, for: source) else { return false }
      joiner.replyToJoin(to: source, first: corrections, context: &context, random: &random)
      return true
    case .members:
      joiner.handleMembers(context: &context, random: &random)
      if tableChanged { antiEntropy.syncSoon(context: &context, random: &random) }
    case .syncOffer(let root):
      guard admitWork(1, for: source) else { return false }
      antiEntropy.handleOffer(root: root, to: source, context: &context)
    case .syncBuckets(let bits, let hashes):
      antiEntropy.handleBuckets(
        hashes, bits: bits, from: sender, at: source, context: &context, random: &random)
    case .syncEntries(let first, let last):
      guard admitWork(4, for: source) else { return false }
      antiEntropy.handleEntries(
        in: first...last, received: datagram.rumors, to: source, context: &context)
      if tableChanged { antiEntropy.syncSoon(context: &context, random: &random) }
    }
    return false
  }

  /// Sends an ack that also corrects the sender's view of this member, with a refutation if it is
  /// suspected or a leave message if it is leaving.
  private mutating func acknowledge(
    _ sequence: UInt32, to source: GossipEndpoint, corrections: [[UInt8]]
  ) {
    var first = corrections
    if context.local.isLeaving {
      first.append(context.local.leftRumor)
    } else if mustSendRecord {
      first.append(context.local.aliveRumor)
      mustSendRecord = false
    }
    context.send(
      .ack(sequence: sequence, subject: context.local.id, context.local.load), to: source,
      first: first + context.local.summary)
  }

  /// Charges `work` to the source's rate limit and returns whether it is allowed.
  private mutating func admitWork(_ work: Int, for source: GossipEndpoint) -> Bool {
    if workLimiter.spend(work, of: source.addressHash, now: now) { return true }
    context.statistics.workRefused += 1
    return false
  }
}
