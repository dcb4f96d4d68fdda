import NFSv4

/// What a parked operation waits for before it runs again.
enum Awaited: Sendable {
  /// `MetadataEvents.filesCleared` names this file, or this token of the directory log.
  case cleared(NfsFh4)
  /// A new file has settled, or another change of a name in this directory has ended. No event
  /// signals that, so the operation is polled.
  case settled(NfsFh4)

  var file: NfsFh4 {
    switch self {
    case .cleared(let file), .settled(let file): file
    }
  }
}

/// Carries an `Awaited` from an operation to the loop that runs its COMPOUND.
///
/// Operations throw a plain status, as the file system and the state tables do. A wait can be
/// recorded only by making that status, and read only by presenting it.
struct Parking: Sendable {
  private var awaited: Awaited?

  /// - Returns: the status to throw. The client gets it if the operation may not be suspended.
  mutating func park(until awaited: Awaited) -> Nfsstat4 {
    self.awaited = awaited
    return .NFS4ERR_DELAY
  }

  /// Ends an operation, so that the next one does not inherit its wait.
  /// - Returns: nil if it has not parked, or has handled the error and ended in another way.
  mutating func end(with status: Nfsstat4) -> Awaited? {
    defer { awaited = nil }
    return status == .NFS4ERR_DELAY ? awaited : nil
  }
}
