import NFSSessions
import NFSv4

/// The server-side copies that run in the background, or whose result the client has not yet
/// received (RFC 7862 §15.2).
public struct CopyTable<OpenFile: Sendable>: Sendable {
  private var copies: [StateidOther: BackgroundCopy] = [:]

  var count: Int { copies.count }

  /// The copy with this stateid, if it still exists.
  public subscript(other: StateidOther) -> BackgroundCopy? { copies[other] }

  /// Finds a client's copy by its stateid and destination file.
  /// - Throws: NFS4ERR_BAD_STATEID.
  public func find(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4?
  ) throws(Nfsstat4) -> BackgroundCopy {
    guard let copy = copies[stateid.other], copy.stateid == stateid,
      copy.request.clientid == clientid, copy.request.target == file
    else { throw .NFS4ERR_BAD_STATEID }
    return copy
  }

  /// Registers a copy under a stateid that allows the client to write.
  /// - Returns: the copy and whether it must be started, or nil at a limit. A request identical to
  ///   a running copy means that the client missed the reply, and returns that copy. If a second
  ///   one were started, the first could still be writing when the client believes that all is
  ///   done.
  public mutating func begin(
    _ request: CopyRequest, by stateid: Stateid4, verifier: Verifier4, grantedBy: CallID,
    locks: LockTable<OpenFile>, in index: inout StateIndex<OpenFile>
  ) -> (copy: BackgroundCopy, isNew: Bool)? {
    let basis = locks[stateid.other]?.open ?? stateid.other
    let owned = copies.values.filter { $0.request.clientid == request.clientid }
    if let same = owned.first(where: {
      $0.request == request && $0.basis == basis && $0.end == nil && !$0.isCancelled
    }) {
      return (same, false)
    }
    guard owned.count < index.limits.copiesPerClient, copies.count < index.limits.copies else {
      return nil
    }
    let copy = BackgroundCopy(
      stateid: index.newStateid(.copy), request: request, basis: basis, verifier: verifier,
      grantedBy: grantedBy)
    copies[copy.stateid.other] = copy
    return (copy, true)
  }

  /// Records that a slice of a copy is being written. `endSlice` must follow.
  mutating func markBusy(_ other: StateidOther) { copies[other]?.isBusy = true }

  /// - Parameter slice: the number of bytes copied; 0 at the end of the source.
  /// - Returns: whether the copy continues, and the notification to send if it does not.
  public mutating func endSlice(
    of stateid: Stateid4, _ slice: Result<UInt64, Nfsstat4>
  ) -> (continues: Bool, directives: [MetadataDirective]) {
    guard var copy = copies[stateid.other] else { return (false, []) }
    copy.isBusy = false
    switch slice {
    case .success(let count):
      copy.done += count
      if count == 0 || copy.done == copy.request.count { copy.end = .NFS4_OK }
    // The error is temporary, so report a short copy. The client then requests the rest.
    case .failure(.NFS4ERR_DELAY) where copy.done > 0: copy.end = .NFS4_OK
    case .failure(let status): copy.end = status
    }
    if copy.isCancelled { copy.end = copy.end ?? .NFS4_OK }
    copies[stateid.other] = copy
    guard let end = copy.end else { return (true, []) }
    return (false, copy.isCancelled ? [] : [.notifyCopy(notice(of: copy, end))])
  }

  private func notice(of copy: BackgroundCopy, _ end: Nfsstat4) -> CopyNotice {
    let response = WriteResponse4(
      callbackId: nil, count: copy.done, committed: .UNSTABLE4, writeverf: copy.verifier)
    return CopyNotice(
      clientid: copy.request.clientid, stateid: copy.stateid, file: copy.request.target,
      outcome: end == .NFS4_OK ? .ok(response) : .failed(end, bytesCopied: copy.done),
      grantedBy: copy.grantedBy)
  }

  /// Cancels copies. Once this returns successfully, they write no more data.
  /// - Throws: NFS4ERR_DELAY while a final slice is still being copied.
  public mutating func cancel(_ ended: [BackgroundCopy]) throws(Nfsstat4) {
    for copy in ended {
      copies[copy.stateid.other]?.isCancelled = true
      if !copy.isBusy { copies[copy.stateid.other] = nil }
    }
    guard !ended.contains(where: \.isBusy) else { throw .NFS4ERR_DELAY }
  }

  /// Cancels the copies that write through an open which the client is about to close.
  /// - Throws: NFS4ERR_DELAY while one of them is writing its last slice.
  public mutating func cancelAll(by open: StateidOther) throws(Nfsstat4) {
    guard !copies.isEmpty else { return }
    try cancel(copies.values.filter { $0.basis == open })
  }

  /// Removes a copy whose result has been delivered, or cannot be.
  public mutating func remove(_ other: StateidOther) { copies[other] = nil }

  /// Removes the copies of a dropped client.
  mutating func removeAll(of clientid: Clientid4) {
    for copy in copies.values where copy.request.clientid == clientid {
      copies[copy.stateid.other] = nil
    }
  }
}
