import Availability
import Membership
import Placement
import Support

/// The MDS's state machine for the block exchange. It sends each chunk about once, and acts as the
/// tracker of last resort by redirecting later requesters to a peer.
public struct OriginExchange: Sendable {
  public struct Settings: Hashable, Sendable {
    /// The policy that has been applied, including the fields for other parts of the MDS.
    public internal(set) var policy = Policy()
    public var tracker = Tracker.Settings()
    public var uploads = UploadScheduler.Settings()

    public init() {
      tracker.chunkLimit = 32_768
      tracker.memberLimit = 64
      uploads.slots = Policy.fields.originSlots.default
      uploads.slotsPerMember = 3
      uploads.limit = 32_768
      // The MDS already prepares the blocks of a manifest together.
      uploads.formsRuns = false
      // The MDS is not part of a chain, so it treats all racks alike.
      uploads.isRelay = false
      uploads.slotsFar = uploads.limit
      tracker.disabled = [.chainWait, .seederTrial]
    }
  }

  /// The settings. Changing them does not disturb transfers in progress.
  public var settings: Settings {
    didSet {
      tracker.settings = settings.tracker
      uploads.settings = settings.uploads
    }
  }
  public var neighborhood: Neighborhood
  /// The peers' block availability, as learned by gossip.
  public var availability: AvailabilityView
  private var tracker: Tracker
  private var uploads: UploadScheduler

  public init(local: Neighbor, availability: AvailabilityView, settings: Settings = Settings()) {
    self.settings = settings
    self.availability = availability
    neighborhood = Neighborhood(
      local: Neighbor(id: local.id, locality: local.locality, isServing: false))
    neighborhood.setOrigin(local.id, locality: local.locality)
    tracker = Tracker(settings: settings.tracker)
    uploads = UploadScheduler(settings: settings.uploads)
  }

  /// The number of blocks that are queued or being sent.
  public var waitingCount: Int { uploads.count }

  /// The size of those blocks.
  public var waitingBytes: Int { uploads.bytes }

  /// A member that downloads many times more slowly than others. Only the MDS can observe this of
  /// a seeder.
  public var slowDownloader: MemberID? { uploads.speeds.slowest }

  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    tracker.tableSizes + neighborhood.tableSizes + uploads.tableSizes + availability.tableSizes
  }

  /// Returns a sample of the redirect decisions since the last call.
  public mutating func takeDecisions() -> [Decision] { tracker.decisions.take() }

  /// Returns the periods since the last call in which uploads were slow.
  public mutating func takeSlowUploads() -> [SlowUpload] { uploads.speeds.takeSlowUploads() }

  /// Removes a member that failed or left. Its queued requests get a busy reply, so it retries if
  /// it is still alive.
  public mutating func remove(_ id: MemberID) -> [UploadDirective] {
    neighborhood.remove(id)
    availability.forget(id)
    return uploads.remove(of: id) { _ in true }.map { .refuse($0.token, .busy) }
  }

  /// Handles a FETCH, whose blocks have consecutive tokens from `token` on.
  public mutating func fetchRequested(
    _ token: ExchangeToken, by requester: MemberID, _ request: FetchRequest, now: Instant
  ) -> [UploadDirective] {
    redirect(token, by: requester, request, now: now)
      ?? upload(token, to: requester, request, now: now)
  }

  /// The first half of `fetchRequested`. If it returns nil, the MDS has to send the blocks itself.
  public mutating func redirect(
    _ token: ExchangeToken, by requester: MemberID, _ request: FetchRequest, now: Instant
  ) -> [UploadDirective]? {
    let locate = LocateRequest(
      file: request.file, index: request.indices.lowerBound, rank: request.rank,
      excluded: request.excluded, turn: request.indices.lowerBound / settings.tracker.chunkBlocks)
    let query = Tracker.Query(token: token, requester: requester, request: locate, since: now)
    let replies = tracker.locate(query, in: &neighborhood) { [availability] in
      availability.holders(of: locate.key)
    }
    guard case .parent(let parent, let rank) = replies.first?.reply else { return nil }
    return zip(token..., request.indices).map { .refuse($0.0, .elsewhere(parent, rank)) }
  }

  /// The second half of `fetchRequested`, which queues the blocks for upload slots.
  public mutating func upload(
    _ token: ExchangeToken, to requester: MemberID, _ request: FetchRequest, now: Instant
  ) -> [UploadDirective] {
    var blocks = request.uploads(from: token, to: requester, isFar: neighborhood.isFar(requester))
    for index in blocks.indices { blocks[index].isShort = request.file.blockCount == 1 }
    if let first = blocks.first, !uploads.hasSpace(for: first) {
      tracker.withdraw(requester, from: tracker.chunk(of: first.key))
    }
    return uploads.add(blocks, now: now)
  }

  /// Handles CANCEL for the chunk that contains `key`. Uploads that have started continue.
  public mutating func cancelRequested(by requester: MemberID, _ key: BlockKey) -> [UploadDirective]
  {
    uploads.speeds.left(requester)
    let chunk = tracker.chunk(of: key)
    let removed = uploads.remove(of: requester) { chunk.contains($0.key) }
    if !removed.isEmpty { tracker.withdraw(requester, from: chunk) }
    return removed.map { .refuse($0.token, .busy) }
  }

  /// Reports that a block of `bytes` has been read and is about to be sent.
  public mutating func sending(_ token: ExchangeToken, bytes: Int, now: Instant) {
    uploads.sending(token, bytes: bytes, now: now)
  }

  /// Reports that an upload has ended. `bytes` is 0 if it failed.
  public mutating func sent(_ token: ExchangeToken, bytes: Int, now: Instant) -> [UploadDirective] {
    uploads.sent(token, bytes: bytes, now: now)
  }

  /// Starts further uploads if active ones have stalled. Call it several times a second.
  public mutating func tick(now: Instant) -> [UploadDirective] {
    uploads.tick(now: now, sendsSlowly: neighborhood.sendsSlowly)
  }

  /// Forgets the holders of chunks that are no longer requested. Call it about once a second.
  public mutating func expire(now: Instant) {
    tracker.expire(in: neighborhood, now: now)
    uploads.expire(now: now)
  }
}
