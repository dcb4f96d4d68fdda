import ClusterWire
import NFSv4
import NIOCore
import Support

/// The grants that a data server holds, and a log of recent revocations.
///
/// A grant is requested, then granted, then removed: it is revoked, recalled, expired or evicted,
/// or its client, registration or session ends. A removed grant is never restored; a new grant for
/// the same key has a new ID.
///
/// A revocation can overtake the reply that created the grant (RFC 8881 §2.10.6.3). The caller
/// therefore reads `mark` before sending the request, and `insert` rejects a grant that has been
/// revoked since.
///
/// At `limit` grants the oldest is evicted, and its next READ asks the MDS again.
package struct GrantTable: Sendable {
  /// The set of grants that a revocation applies to.
  package enum Revocation: Hashable, Sendable {
    /// All grants of a client, identified by its ID at the MDS. Signed grants that are not in the
    /// table yet are refused up to the proxy stateid `newest`, whatever their client.
    case client(Clientid4, newest: StateidOther? = nil)
    /// One grant, by its proxy stateid.
    case proxyStateid(StateidOther)
    /// Every grant on any version of a file.
    case file(FileID)
    /// Every grant on one version of a file, identified by its change attribute. Grants on newer
    /// versions are kept.
    case version(FileID, Changeid4)
  }

  private struct Entry {
    var key: GrantKey
    var grant: Grant
  }

  private let limit: Int
  private let revocationLimit: Int
  private var entries: [UInt64: Entry] = [:]
  private var ids: [GrantKey: UInt64] = [:]
  private var byClient: [Clientid4: Set<UInt64>] = [:]
  private var byProxyStateid: [StateidOther: Set<UInt64>] = [:]
  private var byFile: [FileID: Set<UInt64>] = [:]
  private var byLocalClient: [Clientid4: Set<UInt64>] = [:]
  /// Grant IDs in creation order, including some that have been removed.
  private var order = CircularBuffer<UInt64>()
  private var nextID: UInt64 = 1
  /// The most recent revocations. The first has the number `firstRevocation`.
  private var revocations = CircularBuffer<Revocation>()
  private var firstRevocation: UInt64 = 0
  private var revoked: RevokedGrants
  /// The stateid of the registration for which signed grants are accepted.
  package private(set) var registration: StateidOther?

  /// - Parameters:
  ///   - limit: the maximum number of grants.
  ///   - revocationLimit: the maximum number of revocations remembered. A grant that was requested
  ///     before the oldest of them is rejected.
  package init(limit: Int = 100_000, revocationLimit: Int = 4096) {
    self.limit = max(1, limit)
    self.revocationLimit = max(1, revocationLimit)
    revoked = RevokedGrants(limit: 4 * self.revocationLimit)
  }

  /// Accepts the signed grants of a registration until `end`.
  package mutating func begin(registration: StateidOther) {
    self.registration = registration
    revoked.keepOnly(instance: registration.low)
  }

  /// Stores a signed grant that was verified for `registration`.
  /// - Returns: nil if it may have been revoked, or that registration has ended.
  package mutating func insert(
    _ key: GrantKey, signed: SignedGrant, file: BlockFile, registration: StateidOther, now: Instant
  ) -> Grant? {
    guard registration == self.registration, !revoked.contains(signed.proxyStateid) else {
      return nil
    }
    // Reuse a grant that another thread has stored, because replacing it would fail running READs.
    return grant(for: key, now: now)
      ?? insert(
        key, file: file, clientid: signed.clientid, proxyStateid: signed.proxyStateid,
        expires: now + .seconds(Int64(UInt32.max)), since: mark)
  }

  package var count: Int { entries.count }

  /// The position in the revocation log. Read it before requesting a grant from the MDS.
  package var mark: UInt64 { firstRevocation + UInt64(revocations.count) }

  /// Returns the unexpired grant for a key.
  package func grant(for key: GrantKey, now: Instant) -> Grant? {
    guard let id = ids[key], let entry = entries[id], now < entry.grant.expires else { return nil }
    return entry.grant
  }

  /// Whether this specific grant is still valid.
  package func holds(_ id: UInt64, for key: GrantKey, now: Instant) -> Bool {
    grant(for: key, now: now)?.id == id
  }

  /// Stores a grant, replacing any previous grant for the key.
  ///
  /// A grant that the MDS has merely repeated keeps its ID. Two READs can each request it, and the
  /// second reply would otherwise fail the READs that wait for blocks under the first.
  /// - Parameter since: the `mark` read before the grant was requested.
  /// - Returns: nil if the grant has been revoked since then.
  package mutating func insert(
    _ key: GrantKey, file: BlockFile, clientid: Clientid4, proxyStateid: StateidOther,
    expires: Instant, since: UInt64
  ) -> Grant? {
    guard since >= firstRevocation else { return nil }
    for revocation in revocations.dropFirst(Int(clamping: since - firstRevocation)) {
      switch revocation {
      case .client(let gone, _) where gone == clientid: return nil
      case .proxyStateid(let gone) where gone == proxyStateid: return nil
      case .file(let gone) where gone == file.id: return nil
      case .version(let gone, let change) where gone == file.id && change == file.version.change:
        return nil
      default: continue
      }
    }
    if let id = ids[key], let known = entries[id]?.grant {
      if (known.file, known.clientid, known.proxyStateid) == (file, clientid, proxyStateid) {
        entries[id]?.grant.expires = max(expires, known.expires)
        return entries[id]?.grant
      }
      remove(id)
    }
    while entries.count >= limit, let oldest = order.popFirst() { remove(oldest) }
    let grant = Grant(
      id: nextID, file: file, clientid: clientid, proxyStateid: proxyStateid, expires: expires)
    nextID += 1
    entries[grant.id] = Entry(key: key, grant: grant)
    ids[key] = grant.id
    byClient[clientid, default: []].insert(grant.id)
    byProxyStateid[proxyStateid, default: []].insert(grant.id)
    byFile[file.id, default: []].insert(grant.id)
    byLocalClient[key.client, default: []].insert(grant.id)
    order.append(grant.id)
    if order.count > 2 * entries.count + 64 { order.removeAll(where: { entries[$0] == nil }) }
    assertInvariants()
    return grant
  }

  /// Removes grants, including those whose request is still in flight.
  package mutating func revoke(_ revocation: Revocation) {
    revocations.append(revocation)
    while revocations.count > revocationLimit {
      revocations.removeFirst()
      firstRevocation += 1
    }
    switch revocation {
    case .client(let clientid, let newest):
      if let newest { revoked.insert(upTo: newest) }
      removeAll(byClient[clientid])
    case .proxyStateid(let stateid):
      revoked.insert(stateid)
      removeAll(byProxyStateid[stateid])
    case .file(let file):
      revokeAll(byFile[file])
    case .version(let file, let change):
      revokeAll(byFile[file]?.filter { entries[$0]?.grant.file.version.change == change })
    }
  }

  /// Ends the registration and removes all grants, including those whose request is in flight.
  package mutating func end() {
    registration = nil
    // `insert` rejects every mark from before the start of the log.
    firstRevocation = mark + 1
    revocations = CircularBuffer()
    removeAll(Set(entries.keys))
  }

  /// Removes the grants of a client that this data server has dropped.
  package mutating func drop(localClient client: Clientid4) { removeAll(byLocalClient[client]) }

  /// Removes the grants whose routed filehandles match.
  mutating func drop(handles isMeant: (NfsFh4) -> Bool) {
    for id in entries.filter({ isMeant($0.value.key.routedHandle) }).keys.sorted() { remove(id) }
  }

  /// Removes grants, and keeps a client from presenting them again as signed grants.
  private mutating func revokeAll(_ ids: Set<UInt64>?) {
    for id in (ids ?? []).sorted() {
      if let stateid = entries[id]?.grant.proxyStateid { revoked.insert(stateid) }
      remove(id)
    }
  }

  private mutating func removeAll(_ ids: Set<UInt64>?) {
    for id in ids ?? [] { remove(id) }
  }

  private mutating func remove(_ id: UInt64) {
    guard let entry = entries.removeValue(forKey: id) else { return }
    assert(ids[entry.key] == id)
    ids[entry.key] = nil
    Self.remove(id, under: entry.grant.clientid, from: &byClient)
    Self.remove(id, under: entry.grant.proxyStateid, from: &byProxyStateid)
    Self.remove(id, under: entry.grant.file.id, from: &byFile)
    Self.remove(id, under: entry.key.client, from: &byLocalClient)
    assertInvariants()
  }

  private func assertInvariants() {
    assert(ids.count == count, "a key has one grant")
    assert(count <= limit && count <= order.count, "eviction can reach every grant")
    assert(
      max(max(byClient.count, byLocalClient.count), max(byFile.count, byProxyStateid.count))
        <= count,
      "the indexes keep nothing of a removed grant")
  }

  private static func remove<Name>(
    _ id: UInt64, under name: Name, from index: inout [Name: Set<UInt64>]
  ) {
    assert(index[name]?.contains(id) == true, "each kind of revocation can find the grant")
    index[name]?.remove(id)
    if index[name]?.isEmpty == true { index[name] = nil }
  }
}
