import NFSv4
import NIOCore

/// The devices that layouts refer to, and their recent failures (RFC 8881 §13.3, §18.40).
///
///     unknown ─▶ asking ─▶ known ─▶ failed, for a while ─▶ known
struct DeviceTable: Sendable {
  /// A device's data servers and its stripe pattern.
  struct Device: Equatable, Sendable {
    /// The data server of each stripe unit, as an index into `servers`.
    var stripeIndices: [Int]
    /// The first usable address of each data server, or nil if it has none.
    var servers: [ServerAddress?]

    /// Returns the data server for a file offset: its address, its index, and the number of
    /// contiguous bytes that it holds from that offset.
    func server(
      for offset: UInt64, of layout: LayoutTable.Layout
    ) -> (address: ServerAddress, index: Int, byteCount: UInt64)? {
      guard !stripeIndices.isEmpty else { return nil }
      let unit = offset / layout.stripeUnitBytes
      let count = UInt64(stripeIndices.count)
      let stripe = Int((unit % count + layout.firstStripeIndex % count) % count)
      let index = stripeIndices[stripe]
      guard let address = servers[index] else { return nil }
      let left = layout.stripeUnitBytes - offset % layout.stripeUnitBytes
      return (address, index, count == 1 ? .max : left)
    }
  }

  enum Step: Equatable, Sendable {
    case known(Device)
    case failed
    /// The caller must send GETDEVICEINFO.
    case ask
    /// GETDEVICEINFO is in flight.
    case wait
  }

  private struct Entry {
    var device: Device?
    var isAsking = false
    var failedUntil: NIODeadline?
  }

  /// How long a failure is remembered (PNFS_DEVICE_RETRY_TIMEOUT in Linux).
  static let failureMemory = TimeAmount.seconds(120)

  private let limit: Int
  private var entries: [Deviceid4: Entry] = [:]

  /// - Parameter limit: the maximum number of devices. At the limit, known devices are dropped and
  ///   later requested again.
  init(limit: Int = 4096) { self.limit = limit }

  /// Returns a device, or the next step needed to resolve it.
  mutating func step(for id: Deviceid4, now: NIODeadline) -> Step {
    guard let entry = entries[id] else {
      if entries.count >= limit { entries = entries.filter { $0.value.isAsking } }
      guard entries.count < limit else { return .failed }
      entries[id] = Entry(isAsking: true)
      return .ask
    }
    if entry.isAsking { return .wait }
    if let until = entry.failedUntil, now < until { return .failed }
    if let device = entry.device { return .known(device) }
    entries[id]?.isAsking = true
    return .ask
  }

  /// Records a successful GETDEVICEINFO.
  mutating func resolved(_ id: Deviceid4, _ resok: GETDEVICEINFO4resok, now: NIODeadline) {
    guard let device = Self.device(resok) else { return failed(id, now: now) }
    entries[id] = Entry(device: device)
  }

  /// Records that a device is unreachable or that GETDEVICEINFO failed.
  mutating func failed(_ id: Deviceid4, now: NIODeadline) {
    guard entries[id] != nil else { return }
    entries[id]?.isAsking = false
    entries[id]?.failedUntil = now + Self.failureMemory
  }

  /// Handles CB_NOTIFY_DEVICEID by dropping the cached device, so that it is requested again.
  mutating func forget(_ id: Deviceid4) {
    if entries[id]?.isAsking == false { entries[id] = nil }
  }

  private static func device(_ resok: GETDEVICEINFO4resok) -> Device? {
    guard resok.deviceAddr.layoutType == .NFSV4_1_FILES,
      let body = try? NfsvFileLayoutDsAddr4(xdr: resok.deviceAddr.addrBody),
      !body.stripeIndices.isEmpty,
      body.stripeIndices.allSatisfy({ Int($0) < body.multipathDsList.count })
    else { return nil }
    return Device(
      stripeIndices: body.stripeIndices.map { Int($0) },
      servers: body.multipathDsList.map { paths in
        paths.lazy.compactMap { ServerAddress($0) }.first
      })
  }
}
