/// Infers from the calls on one file what its writer has saved with a write delegation, which the
/// MDS does not grant.
struct DelegatedWriter {
  /// What the writer may have done without the delegation, in addition to one call.
  struct Savings {
    /// The READs with which it may have fetched its own bytes again.
    var reads: Span = .zero
    /// The number of times that it may have opened and closed the file.
    var openCount: Double = 0
  }

  /// A WRITE of this size is probably not the last one before a close.
  private static let fullWriteBytes: Int = 1 << 20
  private static let readBytes: Double = Double(128 << 10)

  private var isDelegated: Bool = false
  private var wasClosed: Bool = false
  /// The written bytes that the client would still have without the delegation.
  private var keptBytes: Double = 0

  mutating func add(_ call: Call) -> Savings {
    if call.hasDelegation, call.isForWriting {
      (isDelegated, wasClosed) = (true, false)
      // A job often opens its output once more, to read it.
      return Savings(openCount: 1)
    }
    if call.kind == .delegationReturn { isDelegated = false }
    wasClosed = wasClosed || call.kind == .close
    guard isDelegated, call.kind == .write else { return Savings() }
    var savings: Savings = Savings()
    // Linux drops the pages of a file that changes after it was closed, as when a linker sets its
    // mode. It also drops those of a file whose times tar sets before closing it.
    if wasClosed || call.setsAttributes, keptBytes > 0 {
      let load: Load = Load(bytes: keptBytes, requests: keptBytes / Self.readBytes)
      savings.reads = Span(load + .call, times: 0...1)
      keptBytes = 0
    }
    guard !call.setsAttributes else { return savings }
    keptBytes += Double(call.byteCount)
    if wasClosed, call.byteCount < Self.fullWriteBytes { savings.openCount = 1 }
    return savings
  }
}
