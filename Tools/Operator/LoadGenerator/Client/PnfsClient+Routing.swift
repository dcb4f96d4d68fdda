import NFSClient
import NFSv4
import NIOCore

/// READ routing. Each decision is made atomically under the client's lock.
extension PnfsClient {
  /// A READ that is routed to a data server.
  struct DataServerRead: Sendable {
    var link: ServerLink
    var server: ServerAddress
    var layout: LayoutTable.Layout
    var handle: NfsFh4
    var stateid: Stateid4
    var count: UInt32
  }

  enum Next: Sendable {
    case dataServer(DataServerRead)
    case metadataServer(Stateid4)
    case askLayout(Stateid4)
    case askDevice(Deviceid4)
    case connect(ServerAddress, Deviceid4)
    case wait
    case closed
  }
}

extension PnfsClient.State {
  /// Returns the stateid for a READ: the delegation's if one is held, otherwise the open's. Its
  /// seqid is 0, as in Linux (`nfs4_select_rw_stateid`).
  func stateid(of file: PnfsClient.OpenFile) -> Stateid4 {
    Stateid4(seqid: 0, other: (delegations[file.handle] ?? file.stateid).other)
  }

  /// Returns the next step for a READ that may use a layout, and queues the READ if it must wait.
  mutating func next(
    for read: PendingRead, now: NIODeadline
  ) -> (PnfsClient.Next, LayoutTable.Return?) {
    let file = read.file.handle
    switch layouts.step(for: file, now: now) {
    case .metadataServer: return (.metadataServer(stateid(of: read.file)), nil)
    case .ask:
      waiting[.layout(file), default: []].append(read)
      return (.askLayout(stateid(of: read.file)), nil)
    case .wait: return (line(up: read, for: .layout(file)), nil)
    case .dataServer(let layout):
      switch devices.step(for: layout.deviceid, now: now) {
      case .ask:
        waiting[.device(layout.deviceid), default: []].append(read)
        return (.askDevice(layout.deviceid), nil)
      case .wait: return (line(up: read, for: .device(layout.deviceid)), nil)
      case .failed: return failed(read, layout, now: now)
      case .known(let device): return next(for: read, layout, device, now: now)
      }
    }
  }

  private mutating func next(
    for read: PendingRead, _ layout: LayoutTable.Layout, _ device: DeviceTable.Device,
    now: NIODeadline
  ) -> (PnfsClient.Next, LayoutTable.Return?) {
    guard let (address, index, byteCount) = device.server(for: read.offset, of: layout),
      let handle = Self.handle(of: read.file, layout, device, index: index)
    else { return failed(read, layout, now: now) }
    // Reconnect if the session ended while idle, because the server may have restarted.
    if case .ready(let link) = servers[address], !link.isUsable { servers[address] = nil }
    switch servers[address] {
    case .none:
      guard servers.count < PnfsClient.serverLimit else { return failed(read, layout, now: now) }
      servers[address] = .connecting
      waiting[.server(address), default: []].append(read)
      return (.connect(address, layout.deviceid), nil)
    case .connecting: return (line(up: read, for: .server(address)), nil)
    case .ready(let link):
      layouts.begin(read.file.handle, id: layout.id)
      let limit = min(byteCount, UInt64(link.maxReadBytes))
      let target = PnfsClient.DataServerRead(
        link: link, server: address, layout: layout, handle: handle,
        stateid: stateid(of: read.file), count: UInt32(clamping: min(UInt64(read.count), limit)))
      return (.dataServer(target), nil)
    }
  }

  /// Returns the handle for a data server. A sparse layout has no handles, one for all servers, or
  /// one per server.
  private static func handle(
    of file: PnfsClient.OpenFile, _ layout: LayoutTable.Layout, _ device: DeviceTable.Device,
    index: Int
  ) -> NfsFh4? {
    switch layout.fhList.count {
    case 0: file.handle
    case 1: layout.fhList[0]
    case device.servers.count: layout.fhList[index]
    default: nil
    }
  }

  private mutating func failed(
    _ read: PendingRead, _ layout: LayoutTable.Layout, now: NIODeadline
  ) -> (PnfsClient.Next, LayoutTable.Return?) {
    let back = layouts.fail(read.file.handle, id: layout.id, now: now)
    return (.metadataServer(stateid(of: read.file)), back)
  }

  private mutating func line(
    up read: PendingRead, for awaited: PnfsClient.Awaited
  ) -> PnfsClient.Next {
    guard waiting[awaited]?.count ?? 0 < PnfsClient.waitingLimit else {
      return .metadataServer(stateid(of: read.file))
    }
    waiting[awaited, default: []].append(read)
    return .wait
  }

  /// Counts an error reply from a data server.
  mutating func record(_ error: ClientError) {
    let name =
      switch error {
      case .status(let status, operation: _): "\(status)"
      case .disconnected: "disconnected"
      case .malformed: "malformed"
      default: "other"
      }
    // The number of keys is bounded by the number of statuses.
    counters.refusals[name, default: 0] += 1
  }
}
