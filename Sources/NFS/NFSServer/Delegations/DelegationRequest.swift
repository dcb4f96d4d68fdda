import NFSState
import NFSv4
import VFS

/// A client's delegation preference in OPEN or WANT_DELEGATION, and the rules for granting it (RFC
/// 8881 §18.16.3, §18.49.3). Only read delegations are granted.
struct DelegationRequest {
  /// One of OPEN4_SHARE_ACCESS_WANT_*.
  private let want: UInt32
  /// Whether the client offers to maintain the file's timestamps (RFC 9754 §5). The server accepts
  /// only for read delegations, because a file's version is its ctime, which the server cannot set.
  private let offersTimestamps: Bool
  /// Whether the client needs no open if it gets a delegation (RFC 9754 §4).
  let mayReplaceOpen: Bool
  /// Whether the client can receive a recall and the claim type allows a delegation.
  var mayHave = true
  /// For PROXY_DELEGATE, the only version that the peer wants.
  private(set) var proxiedVersion: Changeid4?

  init(proxiedVersion: Changeid4) {
    self.init(OPEN4.SHARE_ACCESS_WANT_NO_PREFERENCE)
    self.proxiedVersion = proxiedVersion
  }

  init(_ wants: UInt32) {
    want = wants & OPEN4.SHARE_ACCESS_WANT_DELEG_MASK
    offersTimestamps = wants & OPEN4.SHARE_ACCESS_WANT_DELEG_TIMESTAMPS != 0
    mayReplaceOpen = wants & OPEN4.SHARE_ACCESS_WANT_OPEN_XOR_DELEGATION != 0
  }

  /// Grants a delegation if possible. The reason for a refusal is returned only to clients that
  /// stated a preference.
  func granted<OpenFile>(
    on file: NfsFh4, version: ContentVersion, to clientid: Clientid4,
    _ state: inout MetadataState<OpenFile>
  ) -> OpenDelegation4 {
    switch want {
    case OPEN4.SHARE_ACCESS_WANT_NO_DELEG: return .noneExt(.notWanted)
    // The server never offers a delegation later, so there is nothing to cancel.
    case OPEN4.SHARE_ACCESS_WANT_CANCEL: return .noneExt(.cancelled)
    default: break
    }
    let isExplained = want != OPEN4.SHARE_ACCESS_WANT_NO_PREFERENCE
    let isContended = state.index.files.isClosedToReaders(file)
    guard !state.delegations.hasDelegation(file, clientid: clientid) else {
      guard isExplained else { return .none }
      if want == OPEN4.SHARE_ACCESS_WANT_WRITE_DELEG { return .noneExt(.notSuppUpgrade) }
      return refusal(false, true)
    }
    guard mayHave, proxiedVersion ?? version.change == version.change else {
      return refusal(isContended, isExplained)
    }
    // A client's delegation is recalled before any write, so unlike a peer's cache it does not
    // depend on timestamps. But a new file is likely to change again, so it is delegated only on
    // request.
    if wantsReading, version.isSettled || isExplained,
      let held = state.delegations.delegate(
        file, change: version.change, to: clientid, for: proxiedVersion == nil ? .new : .proxied,
        in: &state.index)
    {
      return .granting(held.stateid, hasTimestamps: offersTimestamps)
    }
    return refusal(isContended, isExplained)
  }

  private var wantsReading: Bool { want != OPEN4.SHARE_ACCESS_WANT_WRITE_DELEG }

  /// - Parameter isContended: whether other clients use the file in a conflicting way.
  private func refusal(_ isContended: Bool, _ isExplained: Bool) -> OpenDelegation4 {
    guard isExplained else { return .none }
    return .noneExt(
      isContended
        ? .contention(serverWillPushDeleg: false) : .resource(serverWillSignalAvail: false))
  }
}
