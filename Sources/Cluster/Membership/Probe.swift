import GossipCipher
import Support

/// The probe of one member (SWIM's protocol period):
///
///     pinged ──probeTimeout──▶ indirect probes ──probeInterval──▶ suspect
///        └──────── ack ────────────┴──▶ replied
struct Probe: Sendable {
  let sequence: UInt32
  let target: MemberID
  let sentAt: Instant
  /// When other members are asked to probe indirectly.
  let timeoutAt: Instant
  /// The time at which the target becomes suspect if it has not replied, and the next probe begins.
  let verdictAt: Instant
  var stage = Stage.pinged
  var askedCount = 0
  /// The number of indirect probes for which no nack has arrived.
  var nacksOwed = 0

  enum Stage {
    case pinged, othersAsked, replied
  }

  var nextStepAt: Instant { stage == .pinged ? timeoutAt : verdictAt }
}

/// An indirect probe made on behalf of another member.
struct IndirectProbe: Sendable {
  let target: MemberID
  let requester: GossipEndpoint
  let requesterSequence: UInt32
  /// When to send the requester a nack if no ack has arrived.
  let nackAt: Instant
  /// When an ack would be too late to be useful.
  let expiresAt: Instant
  var nackSent = false

  var nextStepAt: Instant { nackSent ? expiresAt : nackAt }
}
