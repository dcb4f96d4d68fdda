import Placement

extension Policy {
  /// The number of serving peers at which a zone counts as large and `turnLength` takes effect.
  public static let largeZonePeers = Sections.sizeLimit

  /// Applies the fields that are set to a peer's settings.
  public func apply(to settings: inout Exchange.Settings) {
    assign(\.turnLength, to: &settings.tracker.turnLength)
    assign(\.uploadSlots, to: &settings.uploads.slots)
    assign(\.hedgeAfter, to: &settings.hedgeAfter)
  }

  /// Applies the fields that are set to the MDS's settings.
  public func apply(to settings: inout OriginExchange.Settings) {
    assign(\.turnLength, to: &settings.tracker.turnLength)
    settings.policy = over(settings.policy)
    assign(\.originSlots, to: &settings.uploads.slots)
  }

  private func assign<Value>(_ field: KeyPath<Fields, Field<Value>>, to setting: inout Value) {
    if let value = self[dynamicMember: field] { setting = value }
  }
}
