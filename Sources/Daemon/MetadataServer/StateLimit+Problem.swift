import PosixVFS
import NFSServer
import NFSState
import Settings
import Telemetry

extension Problem.Kind {
  static let descriptorsExhausted = Self(
    "descriptors_exhausted", summary: "the MDS is short of file descriptors and delays requests",
    remedy: "raise LimitNOFILE= in the unit, or the container's limit on open files")
  static let delegationsLimited = Self(
    "delegations_limited",
    summary: "clients get fewer delegations because the MDS has too few file descriptors",
    remedy: "raise LimitNOFILE= in the unit, or the container's limit on open files")
  static let opensLimited = Self(
    "opens_limited", summary: "a host holds so many opens and locks that further ones are delayed",
    remedy: "look for a program there that leaks open files, or give the MDS more memory")
  static let stateMemoryLow = Self(
    "state_memory_low", summary: "delegations are recalled to save memory",
    remedy: "give the MDS more memory, or lower limits.delegations_per_client")
  static let peerReadsLimited = Self(
    "peer_reads_limited",
    summary: "a client reads from the MDS because it cannot be given more layouts or grants",
    remedy: "check how many files it holds open with 'p2pnfs clients', or give the MDS more memory")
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
