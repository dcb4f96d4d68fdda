import Exports
import NFSServer
import NFSState
import Settings
import Telemetry

extension Problem.Kind {
  static let descriptorsExhausted = Self(
    .descriptorsExhausted, summary: "the MDS is short of file descriptors and delays requests")
  static let delegationsLimited = Self(
    .descriptorsExhausted,
    summary: "clients get fewer delegations because the MDS has too few file descriptors")
  static let opensLimited = Self(
    .stateMemoryLow, summary: "a host holds so many opens and locks that further ones are delayed")
  static let stateMemoryLow = Self(
    .stateMemoryLow, summary: "delegations are recalled to save memory")
  static let peerReadsLimited = Self(
    .stateMemoryLow,
    summary: "a client reads from the MDS because it cannot be given more layouts or grants")
}

extension StateLimit {
  /// Nil for the configured limits that any client reaches when it reads a large tree. They are
  /// only counted, because an operator has nothing to do about them.
  var problem: Problem.Kind? {
    switch self {
    case .descriptors: .descriptorsExhausted
    case .delegatedFiles: .delegationsLimited
    case .memory, .opensPerClient: .opensLimited
    case .recallableMemory: .stateMemoryLow
    case .peerReads: .peerReadsLimited
    case .delegationsPerClient: nil
    }
  }
}
