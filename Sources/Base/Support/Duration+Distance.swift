extension Duration {
  /// The round trip from which a filer, an MDS or a node counts as far. Requests and bytes are then
  /// spent to save round trips. A lower value would mistake a busy filer nearby for a far one.
  public static let farRoundTrip = Duration.microseconds(1500)
}
