import NFSv4
import Support

/// Changes to a file on which others hold state. The guarantee: once the MDS has acknowledged an
/// operation that changes a file's version, no READ that arrives later gets the old version.
///
/// A conflicting operation goes through these steps:
///
///     beginChange → 1. no new state is granted on the file
///                   2. CB_LAYOUTRECALL to readers and CB_PROXY_REVOKE to data servers
///                   3. CB_RECALL of delegations; those of data servers after 2 is acknowledged
///                   4. not ready: NFS4ERR_DELAY; nothing is granted until the client retries
///                   5. ready: no conflicting state is left; the operation changes the file
///     endChange   → state can be granted again
///
/// The operation does not wait for recalled layouts, because a data server without a grant asks the
/// MDS before it serves a READ, and is refused. A dead reader, or one whose READ hangs at a fenced
/// data server, therefore delays no one.
///
/// Many programs open a file for writing and only read it. Such an *idle* open recalls the
/// delegations of clients, and leaves these steps to its first write.
extension MetadataState {
  /// Starts a client's change of a file and recalls conflicting state.
  ///
  /// The client keeps its own delegation, unless it holds it as a data server.
  /// - Returns: whether no conflicts remain. If so, `endChange` must follow. Otherwise retry the
  ///   operation when the file appears in the `cleared` events.
  public mutating func beginChange(
    _ file: NfsFh4, by clientid: Clientid4, now: Instant
  ) -> (isReady: Bool, directives: [MetadataDirective]) {
    guard let state = index.files[file] else {
      index.files.startChange(file)
      return (true, [])
    }
    var directives = layouts.recall(state.layouts.ids, now: now)
    directives += grants.revoke(state.grants.ids, in: &index)
    directives += delegations.recallAll(of: file, except: clientid, now: now, in: &index)
    guard delegations.isClear(file, for: clientid, in: index) else {
      index.files.markAwaited(file, now: now)
      return (false, directives)
    }
    index.files.startChange(file)
    return (true, directives)
  }

  /// Ends all state that allows reading a version of the file other than `change`. Layouts and
  /// grants are withdrawn first, then delegations are recalled.
  public mutating func contentChanged(
    _ file: NfsFh4, change: Changeid4, now: Instant
  ) -> [MetadataDirective] {
    guard let delegated = index.files.change(file, { $0.delegations.change }) ?? nil,
      delegated != change,
      let state = index.files[file]
    else { return [] }
    var directives = layouts.recall(state.layouts.ids, now: now)
    directives += grants.revoke(state.grants.ids, in: &index)
    for other in state.delegations.ids {
      directives += delegations.recall(other, now: now, in: &index)
    }
    return directives
  }

  /// Handles the close of a removed file. After the last close it cannot be opened again, so the
  /// remaining state, which only pins its disk space, is recalled.
  public mutating func recallClosed(_ file: NfsFh4, now: Instant) -> [MetadataDirective] {
    guard let state = index.files[file], state.opens.ids.isEmpty else {
      index.files.setUnlinked(false, file)
      return []
    }
    index.files.setUnlinked(true, file)
    return layouts.recall(state.layouts.ids, now: now) + grants.revoke(state.grants.ids, in: &index)
      + delegations.recallAll(of: file, except: nil, now: now, in: &index)
  }

  /// Repeats those recalls until no state is left, because data servers return their delegations
  /// only after their grants. Call it about once a second.
  mutating func recallClosed(now: Instant) -> [MetadataDirective] {
    var directives: [MetadataDirective] = []
    for file in index.files.unlinkedFiles { directives += recallClosed(file, now: now) }
    return directives
  }

  /// Ends opens, locks, delegations and layouts of a file; data servers are told first.
  ///
  /// Clients get a recall, because a client that keeps a delegation opens and reads the file from
  /// its cache without ever asking again. If the handle now names a copy of the file, a read
  /// delegation stays until it is returned, so that its holder is not told the copy's change
  /// attribute too early (see `prepareToReport`). A delegation on a stale handle cannot be
  /// returned.
  public mutating func endAll(
    of file: NfsFh4, isStale: Bool, now: Instant
  ) -> [MetadataDirective] {
    guard let state = index.files[file] else { return [] }
    var directives = grants.revoke(state.grants.ids, in: &index)
    directives += layouts.recall(state.layouts.ids, now: now)
    var ended = state.delegations.ids
    for other in state.delegations.ids {
      guard let held = delegations[other], !index.clients.hasServed(held.clientid) else { continue }
      directives += delegations.recall(other, now: now, in: &index)
      if !isStale { ended.remove(other) }
    }
    for other in state.layouts.ids { layouts.remove(other, in: &index) }
    for other in ended { delegations.remove(other, in: &index) }
    for other in state.opens.ids { removeOpen(other) }
    return directives
  }

  /// Stops a client, or all clients, from reading a file through data servers.
  /// - Parameter clientid: nil if data servers may not serve the file at all.
  public mutating func withdraw(
    _ file: NfsFh4, from clientid: Clientid4?, now: Instant
  ) -> [MetadataDirective] {
    let recalled = (index.files[file]?.layouts.ids ?? []).filter {
      clientid == nil || layouts[$0]?.clientid == clientid
    }
    var directives = layouts.recall(recalled, now: now)
    guard clientid == nil else { return directives }
    for other in index.files[file]?.delegations.ids ?? [] {
      guard let holder = delegations[other]?.clientid, index.clients[holder]?.registration.id != nil
      else { continue }
      directives += delegations.recall(other, now: now, in: &index)
    }
    return directives
  }
}

/// The change barrier: decides which change attribute a client sees for a file that was modified
/// outside the MDS.
///
/// A client caches the data that it reads under the last change attribute that it received,
/// possibly indefinitely. A new version is therefore not reported while a data server may still
/// serve the old one.
///
/// The holder of a read delegation sees the delegated change attribute until it returns the
/// delegation. Linux assigns its cached data to any change attribute that it receives for a
/// delegated file, notably from the GETATTR before DELEGRETURN. The next GETATTR reports the new
/// version.
extension MetadataState {
  /// Prepares to report a version of a file to a client.
  /// - Returns: the change attribute to report, or nil while data servers may serve another
  ///   version. In that case retry when the file appears in the `cleared` events.
  public mutating func prepareToReport(
    _ change: Changeid4, of file: NfsFh4, to clientid: Clientid4, now: Instant
  ) -> (reported: Changeid4?, directives: [MetadataDirective]) {
    let known = index.files.change(file) {
      ($0.served, $0.delegations.change, isHeld: !$0.delegations.ids.isEmpty)
    }
    guard let (served, delegated, isHeld) = known else { return (change, []) }
    let reported =
      isHeld ? delegations.delegatedChange(of: file, to: clientid, in: index) ?? change : change
    var directives: [MetadataDirective] = []
    if delegated != nil, delegated != change {
      directives = contentChanged(file, change: change, now: now)
    }
    guard let served, served != change, let state = index.files[file],
      !state.grants.ids.isEmpty || !state.grants.revocations.isEmpty
    else { return (reported, directives) }
    if state.delegations.change != change {
      directives += grants.revoke(state.grants.ids, in: &index)
    }
    guard index.files[file]?.grants.revocations.isEmpty == false else {
      return (reported, directives)
    }
    index.files.deferReport(of: file)
    return (nil, directives)
  }
}
