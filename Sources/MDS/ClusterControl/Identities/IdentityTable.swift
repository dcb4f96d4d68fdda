import AdminAPI
import ClusterRPC
import ClusterWire
import Support

/// Assigns names to public keys and records which nodes are excluded. Times are Unix seconds.
struct IdentityTable: Codable, Sendable {
  struct Record: Codable, Equatable, Sendable {
    enum Kind: String, Codable, Sendable {
      /// The node has the name that it requested, and keeps it until another node replaces it.
      case named
      /// The requested name was taken, so the node's name has a suffix derived from its key. The
      /// record can therefore be removed after the certificate has expired.
      case suffixed
      case temporary
      /// The node has a certificate from the site's CA and needs no cluster key. Revoked NFS
      /// clients have such records too.
      case site
    }

    var kind: Kind
    var name: String
    var keyDigest: [UInt8] = []
    var address = ""
    var firstAddress: String
    /// When the last of the node's certificates expires.
    var expiresAt: Int64 = 0
    /// The node's join tokens, one for each of its cluster keys, including keys that the MDS has
    /// not loaded yet.
    var tokens: [[UInt8]] = []
    var hasKey = true
    var isRevoked = false
    var isForgotten = false

    var isExcluded: Bool { isRevoked || isForgotten || !hasKey }
    /// Whether the node may still use its name. Other records are kept to refuse their nodes.
    var holdsName: Bool { !isRevoked && !isForgotten }
  }

  /// What the MDS knows about a node, when another one asks for its name.
  enum Presence: Sendable {
    case alive
    /// It has just stopped or gone silent, so the newcomer has to ask again.
    case doubtful
    case absent
  }

  static let limit = TRUST1res.excludedLimit
  /// The maximum number of identities that joined from one address. The limit keeps one host from
  /// filling the table, but allows a large cluster behind NAT.
  static let limitPerAddress = limit / 2
  /// The number of absent nodes beyond which each new node displaces one. A displaced node that
  /// returns joins again.
  static let absentLimit = 1024
  /// The number of replaced nodes that peers refuse. Each takes 8 bytes in every reply to TRUST.
  static let replacedLimit = 16_384
  static let exposedKeyLimit = 1024
  /// How long a record outlives its certificate, for peers whose clocks are behind.
  static let retentionSeconds: Int64 = 86_400

  private(set) var records: [MemberID: Record] = [:]
  /// The identifiers of the cluster keys that a revoked node may know, oldest first.
  private(set) var exposedKeys: [[UInt8]] = []

  /// When the certificates of replaced nodes expire; nil if there never was one. They have no
  /// records, because nodes without disks are replaced at every boot.
  private(set) var replaced: [MemberID: Int64]?

  var excluded: Set<MemberID> { Set(records.filter { $0.value.isExcluded }.keys) }

  /// Adds the nodes and the revocations that only another copy of the table has.
  mutating func merge(_ other: IdentityTable) {
    for (id, record) in other.records {
      let isUnknown = records[id] == nil && replaced?[id] == nil && records.count < Self.limit
      if isUnknown || record.isRevoked && records[id]?.isRevoked != true { records[id] = record }
      // A node that is wrongly taken for forgotten only has to join again.
      if record.isForgotten { records[id]?.isForgotten = true }
    }
    if let gone = other.replaced?.filter({ records[$0.key] == nil }) {
      replaced = gone.merging(replaced ?? [:], uniquingKeysWith: max)
    }
    expose(other.exposedKeys.filter { !exposedKeys.contains($0) })
  }

  /// Admits a node by its public key. A known node keeps its name, and may rejoin even while
  /// joining is disabled or suspended. A new node replaces an absent one that has its name.
  /// - Parameter presence: is given a node, and whether it had the new node's address.
  /// - Returns: the name for its certificate.
  mutating func join(
    _ request: JOIN1args, from address: String, keys: JoinKeys, allowsJoining: Bool,
    expiresAt: Int64, presence: (MemberID, _ hasSameAddress: Bool) -> Presence = { _, _ in .alive }
  ) throws(JoinRefusal1) -> String {
    let proven = keys.makers(of: request.tokens, .token, request.keyDigest)
    guard !proven.isEmpty else { throw .wrongKey }
    let id = MemberID(keyDigest: request.keyDigest)
    var record: Record
    let known = records[id]
    if let known {
      guard !known.isRevoked else { throw .revoked }
      guard known.keyDigest == request.keyDigest, known.kind != .temporary else { throw .invalid }
    }
    if let known, !known.isForgotten {
      record = known
    } else {
      guard allowsJoining else { throw .disabled }
      guard !areExposed(proven) else { throw .suspended }
      if !request.isTemporary {
        for (holder, held) in records where held.name == request.name && held.holdsName {
          switch presence(holder, held.address == address) {
          case .alive: break
          case .doubtful: throw .unavailable
          // A node that has lost the cluster key must stay excluded until its certificate expires.
          case .absent where held.isExcluded: records[holder]?.isForgotten = true
          case .absent: replace(holder)
          }
        }
        displaceAbsentNode { presence($0, false) == .absent }
      }
      record = try newRecord(request, id: id, from: address)
    }
    record.address = address
    record.tokens = request.tokens.values
    record.hasKey = true
    record.expiresAt = max(expiresAt, known?.expiresAt ?? 0, replaced?.removeValue(forKey: id) ?? 0)
    records[id] = record
    return record.name
  }

  /// Removes the absent node whose certificate is oldest, if there are too many.
  mutating func displaceAbsentNode(limit: Int = absentLimit, isAbsent: (MemberID) -> Bool) {
    guard records.count > limit else { return }
    let absent = records.filter { !$0.value.isExcluded && isAbsent($0.key) }
    guard absent.count >= limit,
      let oldest = absent.min(by: { $0.value.expiresAt < $1.value.expiresAt })?.key
    else { return }
    // A site's node never joins, so nothing would end the refusal when it returns.
    if records[oldest]?.kind == .site { records[oldest] = nil } else { replace(oldest) }
  }

  /// Removes a node's record. Its certificate is refused until the node joins again.
  private mutating func replace(_ id: MemberID) {
    guard let record = records.removeValue(forKey: id) else { return }
    if replaced == nil { replaced = [:] }
    replaced?[id] = record.expiresAt
  }

  private func newRecord(
    _ request: JOIN1args, id: MemberID, from address: String
  ) throws(JoinRefusal1) -> Record {
    guard records.count < Self.limit,
      records.values.count(where: { $0.firstAddress == address }) < Self.limitPerAddress
    else { throw .full }
    let names = ["", "-\(id.description.prefix(8))", "-\(id)"].map { request.name + $0 }
    let free = names.first { name in
      !records.values.contains { $0.name == name && $0.holdsName }
    }
    guard let name = free, MemberIdentity.isValidName(name) else { throw .invalid }
    let kind: Record.Kind = name == request.name ? .named : .suffixed
    return Record(
      kind: request.isTemporary ? .temporary : kind, name: name, keyDigest: request.keyDigest,
      firstAddress: address)
  }

  /// - Returns: the name for the new certificate.
  mutating func renew(
    _ id: MemberID, keyDigest: [UInt8], from address: String, expiresAt: Int64
  ) throws(JoinRefusal1) -> String {
    guard let record = records[id], record.keyDigest == keyDigest, record.kind != .temporary else {
      throw .invalid
    }
    guard !record.isExcluded else { throw .revoked }
    records[id]?.address = address
    records[id]?.expiresAt = max(record.expiresAt, expiresAt)
    return record.name
  }

  /// Records a peer that presented a certificate. If the cluster's own CA issued it but the peer is
  /// unknown, as after `state_dir` was restored from a backup, the peer has to join again.
  /// - Returns: whether the table changed.
  mutating func saw(_ peer: MemberIdentity, at address: String, hasSiteCA: Bool) -> Bool {
    let known = records[peer.id]
    guard known == nil ? records.count < Self.limit : hasSiteCA else { return false }
    records[peer.id] = Record(
      kind: hasSiteCA ? .site : .named, name: peer.name, keyDigest: peer.keyDigest,
      address: address, firstAddress: known?.firstAddress ?? address,
      expiresAt: max(peer.expiresAt, known?.expiresAt ?? 0),
      isRevoked: known?.isRevoked ?? false, isForgotten: !hasSiteCA)
    return records[peer.id] != known
  }

  /// Records a node's join tokens. They are ignored if none is valid, so that loading a wrong key
  /// file does not exclude the node.
  /// - Returns: whether the table changed.
  mutating func setTokens(_ tokens: KeyCodes1, of id: MemberID, keys: JoinKeys) -> Bool {
    guard let record = records[id], record.kind != .site, record.tokens != tokens.values,
      !keys.makers(of: tokens, .token, record.keyDigest).isEmpty
    else { return false }
    records[id]?.tokens = tokens.values
    return true
  }

  /// Excludes the nodes that have none of `keys`, and readmits those that have one.
  mutating func apply(_ keys: JoinKeys) {
    for (id, record) in records where record.kind != .site {
      let proven = keys.makers(of: KeyCodes1(record.tokens), .token, record.keyDigest)
      records[id]?.hasKey = !proven.isEmpty
      // During a rotation, the node may have received a key before the MDS did.
      if record.isRevoked { expose(proven) }
    }
  }

  func areExposed(_ identifiers: [[UInt8]]) -> Bool {
    !identifiers.isEmpty && identifiers.allSatisfy { exposedKeys.contains($0) }
  }

  /// Finds identities by ID, or else by address, or else by name. A node chooses its name, so the
  /// name must not hide another node's ID or address. Excluded predecessors do not hide a node.
  func find(_ node: String) -> [MemberID] {
    let tests: [(MemberID, Record) -> Bool] = [
      { id, _ in id.description == node }, { $1.address == node },
      { $1.name == node && $1.holdsName }, { $1.name == node },
    ]
    for test in tests {
      let found = records.filter { test($0.key, $0.value) }
      if !found.isEmpty { return found.keys.sorted() }
    }
    return []
  }

  /// Revokes an identity for good, and suspends new joins with any of `keys`.
  mutating func revoke(_ id: MemberID, keys: JoinKeys) {
    guard records[id]?.isRevoked == false else { return }
    records[id]?.isRevoked = true
    expose(keys.codes(.identifier).values)
  }

  private mutating func expose(_ identifiers: [[UInt8]]) {
    let all = exposedKeys.filter { !identifiers.contains($0) } + identifiers
    exposedKeys = Array(all.suffix(Self.exposedKeyLimit))
  }

  /// Frees a name. Certificates from the cluster's own CA are refused until they have expired. A
  /// site's CA can issue the same identity again, so its revocation ends here.
  mutating func forget(_ id: MemberID) {
    guard let record = records[id] else { return }
    // A site's node that is not revoked may be connected, so it must remain listed.
    if record.kind != .site {
      records[id]?.isForgotten = true
    } else if record.isRevoked {
      records[id] = nil
    }
  }

  /// Removes the expired records that neither reserve a name nor enforce a revocation.
  /// - Returns: whether there were any.
  mutating func expire(now: Int64) -> Bool {
    let ended = records.filter { _, record in
      let retention: Int64 = record.kind == .temporary ? 0 : Self.retentionSeconds
      guard record.expiresAt < now - retention else { return false }
      return record.isForgotten || (record.kind != .named && !record.isRevoked)
    }
    for id in ended.keys { records[id] = nil }
    return !ended.isEmpty
  }

  /// Drops the replaced nodes whose certificates have expired, and the oldest beyond `limit`.
  /// - Returns: the number of those that were too many.
  mutating func expireReplaced(now: Int64, limit: Int = replacedLimit) -> Int {
    guard let valid = replaced?.filter({ $0.value >= now - Self.retentionSeconds }) else {
      return 0
    }
    replaced = valid
    let excess = valid.count - min(limit, Self.limit - records.count)
    guard excess > 0 else { return 0 }
    for (id, _) in valid.sorted(by: { $0.value < $1.value }).prefix(excess) { replaced?[id] = nil }
    return excess
  }

  func document(of id: MemberID, now: Int64) -> IdentityDocument? {
    guard let record = records[id] else { return nil }
    var state: IdentityDocument.State = record.expiresAt < now ? .expired : .valid
    if !record.hasKey { state = .keyDropped }
    if record.isRevoked { state = .revoked }
    if record.isForgotten { state = .forgotten }
    return IdentityDocument(
      name: record.name, id: id.description, address: record.address,
      firstAddress: record.firstAddress, state: state)
  }
}
