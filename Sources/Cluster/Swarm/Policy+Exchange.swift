import Placement

extension Policy {
  /// The number of serving peers at which a zone counts as large and `turnLength` takes effect.
  public static let largeZonePeers = Sections.sizeLimit

  /// Applies the fields that are set to a peer's settings.
  public func apply(to settings: inout Exchange.Settings) {
    apply(to: &settings.tracker)
    assign(\.uploadSlots, to: &settings.uploads.slots)
    assign(\.uploadSlotsPerMember, to: &settings.uploads.slotsPerMember)
    assign(\.uploadSlotsFar, to: &settings.uploads.slotsFar)
    assign(\.hedgeAfter, to: &settings.hedgeAfter)
    assign(\.hysteresis, to: &settings.hysteresis)
  }

  /// Applies the fields that are set to the MDS's settings.
  public func apply(to settings: inout OriginExchange.Settings) {
    apply(to: &settings.tracker)
    settings.policy = over(settings.policy)
    assign(\.originSlots, to: &settings.uploads.slots)
    assign(\.originSlotsPerMember, to: &settings.uploads.slotsPerMember)
  }

  private func apply(to settings: inout Tracker.Settings) {
    assign(\.fanoutCost, to: &settings.fanoutCost)
    assign(\.tierCost, to: &settings.tierCost)
    assign(\.turnLength, to: &settings.turnLength)
  }

  private func assign<Value>(_ field: KeyPath<Fields, Field<Value>>, to setting: inout Value) {
    if let value = self[dynamicMember: field] { setting = value }
  }
}
