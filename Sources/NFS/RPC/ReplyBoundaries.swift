/// Records where the last reply with each fence tag ends in a connection's output stream.
///
/// Every unacknowledged reply is covered. Acknowledged ones are removed lazily.
struct ReplyBoundaries {
  /// The latest fence tag, kept outside the table because consecutive replies usually share it.
  private var newest = (fenceTag: UInt64(0), end: 0)
  private var others: [UInt64: Int] = [:]
  /// The size of `others` at which acknowledged entries are removed.
  private var limit = 64

  /// - Parameters:
  ///   - end: the stream offset just after the reply. It must never decrease.
  ///   - confirmed: returns the number of bytes acknowledged.
  mutating func record(_ fenceTag: UInt64, end: Int, confirmed: () -> Int) {
    if newest.fenceTag != fenceTag {
      others[newest.fenceTag] = newest.end
      newest.fenceTag = fenceTag
      if others.count > limit {
        let confirmed = confirmed()
        others = others.filter { $0.value > confirmed }
        limit = max(64, 2 * others.count)
      }
    }
    newest.end = end
  }

  /// Returns the end of the last reply with any of these fence tags (nil for any tag). A result of
  /// nil means that all such replies have been acknowledged.
  func last(of fenceTags: Set<UInt64>?) -> Int? {
    guard let fenceTags else { return newest.end }
    if fenceTags.contains(newest.fenceTag) { return newest.end }
    if fenceTags.count < others.count { return fenceTags.lazy.compactMap { others[$0] }.max() }
    return others.lazy.filter { fenceTags.contains($0.key) }.map(\.value).max()
  }
}
