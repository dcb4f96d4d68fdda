import Crypto
import Support

/// Authenticates and encrypts gossip datagrams with the gossip keys (ChaCha20-Poly1305, RFC 8439),
/// and rejects replays.
///
/// Every process chooses a random session ID. A datagram carries the sender's session and a
/// counter, which a per-session sliding window accepts only once. It also carries the *receiver's*
/// session, so a recorded datagram cannot be replayed after the receiver restarts. A sender learns
/// that session from a hello:
///
///     A ─ question(A's session, counter c) ─▶ B
///     A ◀─ hello(B's session, reply to c) ─── B        bound to A's session
///     A ─ payload, bound to B's session ────▶ B        B now knows A's session too
///
/// A datagram bound to a different session changes no state. Its sender gets a hello and then
/// retransmits the payload once, if it was sent recently. Hellos are rate-limited and never larger
/// than the request, so they cannot be used for amplification. For the same reason, hellos and
/// payloads shorter than 8 bytes get no reply.
///
/// The clock is used only to rate-limit hellos.
public struct DatagramCipher: Sendable {
  /// The length of a gossip key.
  public static let keyBytes = 32
  /// The maximum size of a UDP payload that is sent or accepted.
  public static let datagramLimitBytes = 1400
  /// The bytes that encryption adds.
  public static let overheadBytes = CipherHeader.encodedBytes + tagBytes
  /// The maximum size of a payload before encryption.
  public static let payloadLimitBytes = datagramLimitBytes - overheadBytes
  static let tagBytes = 16
  /// The payload size of a `question` and of a `hello`.
  static let helloPayloadBytes = 8
  /// The number of recently sent datagrams kept for retransmission after a hello.
  static let recentCount = 256

  /// The result of opening a datagram.
  public enum OpenResult: Hashable, Sendable {
    /// The decrypted payload. It is authentic, not a replay and addressed to this process.
    case opened([UInt8])
    /// A datagram that the caller must send. There is no payload to deliver.
    case send([UInt8], to: GossipEndpoint)
    /// The reply to ``echoRequest(to:)`` for this address.
    case echoed(GossipEndpoint)
    /// The datagram was rejected.
    case refused(DatagramRejection)
  }

  /// The state of a sender's session.
  private struct Sender: Sendable {
    var keyID: UInt32
    var key: SymmetricKey
    var window = SlidingWindow()
    /// Our session that the sender named last. It stays valid for this sender when we begin a new
    /// one, because `window` still detects replays.
    var boundSession: UInt64 = 0
  }

  private struct Recent: Sendable {
    let counter: UInt64
    let endpoint: GossipEndpoint
    /// Nil for an echo request.
    let payload: [UInt8]?
  }

  /// The counters since the start.
  public private(set) var statistics = CipherStatistics()
  /// The capacity of the sender table and of the receiver table.
  public let tableLimit: Int

  private var keys: [CipherKey]
  private var session: UInt64
  private var sessionKey: SymmetricKey
  private var counter: UInt64 = 0
  /// Replay windows by the sender's session. Only `remember` may evict one.
  private var senders: BoundedCache<UInt64, Sender>
  /// The last known session at each address.
  private var receivers: BoundedCache<GossipEndpoint, UInt64>
  private var recent: [Recent?]
  private var hellos: RateLimiter
  private var hellosOfSource: RateLimiter

  /// - Parameters:
  ///   - keys: each ``keyBytes`` long. The first is used for sending, and all are accepted.
  ///   - tableLimit: the capacity of the sender table and of the receiver table, at about 200 bytes
  ///     per entry. It should exceed the cluster size. When the sender table is full, the least
  ///     recently heard half is evicted and must repeat the hello exchange.
  ///   - hellosPerSecond: the total rate limit for hellos. One address gets a tenth of it.
  /// - Throws: if there are no keys or a key has the wrong length.
  public init(
    keys: [[UInt8]], tableLimit: Int = 65_536, hellosPerSecond: Int = 1000,
    random: inout some RandomNumberGenerator
  ) throws(DatagramCipherError) {
    self.keys = try Self.cipherKeys(keys)
    self.tableLimit = max(1, tableLimit)
    senders = BoundedCache(capacity: tableLimit)
    receivers = BoundedCache(capacity: tableLimit)
    // 0 means "no session".
    session = UInt64.random(in: 1...(.max), using: &random)
    sessionKey = self.keys[0].sessionKey(session)
    recent = Array(repeating: nil, count: Self.recentCount)
    hellos = RateLimiter(perSecond: hellosPerSecond, burstSeconds: 1, slotCount: 1, seed: 0)
    hellosOfSource = RateLimiter(
      perSecond: hellosPerSecond / 10, burstSeconds: 1,
      seed: UInt64.random(in: 0...(.max), using: &random))
  }

  /// Replaces the keys. The first is used for sending, and all are accepted. To rotate without
  /// downtime, append the new key on every node, then move it to the front, then remove the old
  /// one.
  /// - Throws: `noKeys`, or `keyLength` for a key of the wrong size. The keys are then unchanged.
  public mutating func rotate(keys: [[UInt8]]) throws(DatagramCipherError) {
    self.keys = try Self.cipherKeys(keys)
    sessionKey = self.keys[0].sessionKey(session)
  }

  private static func cipherKeys(_ keys: [[UInt8]]) throws(DatagramCipherError) -> [CipherKey] {
    guard !keys.isEmpty else { throw .noKeys }
    for key in keys where key.count != keyBytes { throw .keyLength(key.count) }
    return keys.map(CipherKey.init)
  }

  // MARK: Sending

  /// Encrypts a payload for the process at an address.
  /// - Returns: the datagram to send, or nil if the payload exceeds ``payloadLimitBytes``. If the
  ///   receiver's session is unknown, the datagram requests it instead, and
  ///   ``open(_:from:now:random:)`` returns the payload's datagram when the reply arrives.
  public mutating func encrypt(_ payload: [UInt8], to endpoint: GossipEndpoint) -> [UInt8]? {
    guard payload.count <= Self.payloadLimitBytes else {
      statistics.tooLong += 1
      return nil
    }
    let datagram: [UInt8]?
    if let receiver = receivers.use(endpoint) {
      datagram = encode(.payload, payload, for: receiver)
    } else {
      let zeros = [UInt8](repeating: 0, count: Self.helloPayloadBytes)
      datagram = encode(.question, zeros, for: 0)
    }
    recent[Int(counter % UInt64(Self.recentCount))] = Recent(
      counter: counter, endpoint: endpoint, payload: payload)
    return datagram
  }

  /// Makes a datagram that tests the path to an address. Any holder of a key replies to it without
  /// changing its state, and the reply opens as ``OpenResult/echoed(_:)``.
  public mutating func echoRequest(to endpoint: GossipEndpoint) -> [UInt8]? {
    let datagram = encode(.question, [UInt8](repeating: 0, count: Self.helloPayloadBytes), for: 0)
    recent[Int(counter % UInt64(Self.recentCount))] = Recent(
      counter: counter, endpoint: endpoint, payload: nil)
    return datagram
  }

  private mutating func encode(
    _ kind: CipherHeader.Kind, _ payload: [UInt8], for receiver: UInt64
  ) -> [UInt8]? {
    counter += 1
    let header = CipherHeader(
      kind: kind, keyID: keys[0].id, sender: session, counter: counter, receiver: receiver)
    var writer = ByteWriter(capacity: payload.count + Self.overheadBytes)
    header.encode(into: &writer)
    guard let nonce = try? ChaChaPoly.Nonce(data: header.nonce),
      let box = try? ChaChaPoly.seal(
        payload, using: sessionKey, nonce: nonce, authenticating: writer.bytes)
    else { return nil }
    writer.bytes(box.ciphertext)
    writer.bytes(box.tag)
    statistics.encrypted += 1
    return writer.bytes
  }

  // MARK: Receiving

  /// Authenticates and decrypts a datagram.
  public mutating func open(
    _ datagram: [UInt8], from source: GossipEndpoint, now: Instant,
    random: inout some RandomNumberGenerator
  ) -> OpenResult {
    guard datagram.count >= Self.overheadBytes, datagram.count <= Self.datagramLimitBytes else {
      return refuse(.foreign)
    }
    var reader = GossipReader(datagram)
    guard let header = try? CipherHeader(decoding: &reader) else { return refuse(.foreign) }
    guard let key = keys.first(where: { $0.id == header.keyID }) else {
      return refuse(.unknownKey)
    }
    guard header.sender != session else { return refuse(.reflected) }
    guard header.receiver == session || header.receiver == senders[header.sender]?.boundSession
    else {
      guard header.kind != .hello else { return refuse(.unbound) }
      return replyUnbound(datagram, header, key, from: source, now: now)
    }
    var sender: Sender
    if let known = senders[header.sender], known.keyID == header.keyID {
      guard !known.window.contains(header.counter) else { return refuse(.replayed) }
      sender = known
    } else {
      // A sender keeps its counter when it changes keys, so keep the window.
      sender = Sender(keyID: header.keyID, key: key.sessionKey(header.sender))
      if let known = senders[header.sender] { sender.window = known.window }
    }
    guard let payload = decrypt(datagram, header, sender.key) else { return refuse(.forged) }
    guard sender.window.insert(header.counter) else { return refuse(.replayed) }
    sender.boundSession = header.receiver
    remember(sender, session: header.sender, at: source, random: &random)
    switch header.kind {
    case .payload:
      statistics.opened += 1
      return .opened(payload)
    case .hello: return takeHello(payload, session: header.sender)
    case .question: return refuse(.unasked)
    }
  }

  private func decrypt(
    _ datagram: [UInt8], _ header: CipherHeader, _ key: SymmetricKey
  ) -> [UInt8]? {
    let end = datagram.count - Self.tagBytes
    guard let nonce = try? ChaChaPoly.Nonce(data: header.nonce),
      let box = try? ChaChaPoly.SealedBox(
        nonce: nonce, ciphertext: datagram[CipherHeader.encodedBytes..<end], tag: datagram[end...]),
      let plain = try? ChaChaPoly.open(
        box, using: key, authenticating: datagram[..<CipherHeader.encodedBytes])
    else { return nil }
    return Array(plain)
  }

  /// Replies to an authentic but unbound datagram with the current session. Stores no state about
  /// the sender.
  private mutating func replyUnbound(
    _ datagram: [UInt8], _ header: CipherHeader, _ key: CipherKey, from source: GossipEndpoint,
    now: Instant
  ) -> OpenResult {
    guard decrypt(datagram, header, key.sessionKey(header.sender)) != nil else {
      return refuse(.forged)
    }
    guard datagram.count >= Self.overheadBytes + Self.helloPayloadBytes,
      hellosOfSource.spend(of: source.addressHash, now: now), hellos.spend(of: 0, now: now)
    else { return refuse(.unbound) }
    var payload = ByteWriter(capacity: Self.helloPayloadBytes)
    payload.uint64(header.counter)
    guard let hello = encode(.hello, payload.bytes, for: header.sender) else {
      return refuse(.unbound)
    }
    if header.kind == .payload { count(.unbound) }
    statistics.hellosSent += 1
    return .send(hello, to: source)
  }

  /// Records the session that a hello announces and retransmits the payload that prompted it.
  private mutating func takeHello(_ payload: [UInt8], session: UInt64) -> OpenResult {
    var reader = GossipReader(payload)
    guard payload.count == Self.helloPayloadBytes, let replied = try? reader.uint64() else {
      return refuse(.unasked)
    }
    let index = Int(replied % UInt64(Self.recentCount))
    guard let sent = recent[index], sent.counter == replied else { return refuse(.unasked) }
    recent[index] = nil
    receivers[sent.endpoint] = session
    statistics.hellosTaken += 1
    guard let payload = sent.payload else { return .echoed(sent.endpoint) }
    guard let again = encode(.payload, payload, for: session) else {
      return refuse(.unasked)
    }
    return .send(again, to: sent.endpoint)
  }

  // MARK: Tables

  /// Records a sender that proved it has a key and knows this member's session.
  private mutating func remember(
    _ sender: Sender, session other: UInt64, at source: GossipEndpoint,
    random: inout some RandomNumberGenerator
  ) {
    if senders[other] == nil, senders.count >= tableLimit {
      // A sender without a window must name the current session, so a new session prevents the
      // replay of datagrams from evicted senders. Evicting many at once keeps new sessions rare.
      while senders.count > tableLimit / 2 { senders.removeOldest() }
      session = UInt64.random(in: 1...(.max), using: &random)
      sessionKey = keys[0].sessionKey(session)
      counter = 0
      recent = Array(repeating: nil, count: Self.recentCount)
      statistics.sessionsRenewed += 1
    }
    senders[other] = sender
    receivers[source] = other
  }

  private mutating func refuse(_ reason: DatagramRejection) -> OpenResult {
    count(reason)
    return .refused(reason)
  }

  private mutating func count(_ reason: DatagramRejection) {
    statistics.refused[reason, default: 0] += 1
  }
}

extension DatagramCipher {
  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    [
      TableSize("gossip_senders", senders.count),
      TableSize("gossip_receivers", receivers.count),
    ]
  }
}
