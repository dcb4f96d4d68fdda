import Placement

extension Policy {
  /// Creates the policy that these settings amount to, with every field set.
  public init(peer: Exchange.Settings, origin: OriginExchange.Settings) {
    self.init()
    fanoutCost = peer.tracker.fanoutCost
    tierCost = peer.tracker.tierCost
    turnLength = peer.tracker.turnLength
    uploadSlots = peer.uploads.slots
    uploadSlotsPerMember = peer.uploads.slotsPerMember
    uploadSlotsFar = peer.uploads.slotsFar
    hedgeAfter = peer.hedgeAfter
    hysteresis = peer.hysteresis
    clientHysteresis = origin.clientHysteresis
    directLoad = origin.directLoad
    originSlots = origin.uploads.slots
    originSlotsPerMember = origin.uploads.slotsPerMember
  }

  /// The number of serving peers at which a zone counts as large and `turnLength` takes effect.
  public static let largeZonePeers = Sections.sizeLimit

  /// Applies the fields that are set to a peer's settings.
  public func apply(to settings: inout Exchange.Settings) {
    apply(to: &settings.tracker)
    if let uploadSlots { settings.uploads.slots = uploadSlots }
    if let uploadSlotsPerMember { settings.uploads.slotsPerMember = uploadSlotsPerMember }
    if let uploadSlotsFar { settings.uploads.slotsFar = uploadSlotsFar }
    if let hedgeAfter { settings.hedgeAfter = hedgeAfter }
    if let hysteresis { settings.hysteresis = hysteresis }
  }

  /// Applies the fields that are set to the MDS's settings.
  public func apply(to settings: inout OriginExchange.Settings) {
    apply(to: &settings.tracker)
    if let clientHysteresis { settings.clientHysteresis = clientHysteresis }
    if let directLoad { settings.directLoad = directLoad }
    if let originSlots { settings.uploads.slots = originSlots }
    if let originSlotsPerMember { settings.uploads.slotsPerMember = originSlotsPerMember }
  }

  private func apply(to settings: inout Tracker.Settings) {
    if let fanoutCost { settings.fanoutCost = fanoutCost }
    if let tierCost { settings.tierCost = tierCost }
    if let turnLength { settings.turnLength = turnLength }
  }
}
