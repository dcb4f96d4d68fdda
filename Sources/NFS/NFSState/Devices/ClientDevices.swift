import NFSv4

/// Devices that a client should delete from its cache.
public struct DeviceNotice: Sendable {
  public let clientid: Clientid4
  public let deviceids: [Deviceid4]
}

/// Device retirement: detaches clients from a data server that is stopping.
///
/// A stock client keeps its session with a data server that it has read from for as long as it
/// caches a device that lists the server, and every device lists all data servers. The client
/// destroys the session when it unmounts, and hangs for minutes if the data server is gone. So when
/// a data server unregisters, its readers are told to delete their devices while it still responds:
///
///     UNREGISTER_DS ─▶ all layouts of the client are recalled ─ none is left ─▶ CB_NOTIFY_DEVICEID
struct ClientDevices: Sendable {
  /// The maximum number of devices tracked per client. Further devices are never retired.
  private static let limit = 1024
  /// The maximum number of devices per callback. A stock client accepts callbacks of 4,096 bytes.
  private static let namedDeviceLimit = 64

  /// The progress of retiring one client's devices.
  private struct Retirement: Sendable {
    /// The layouts that name the devices and have not been returned yet.
    var layouts: Set<StateidOther>
    var devices: [DeviceKey]
  }

  /// The devices that it has cached, each with the addresses of the data server that it selects.
  private var devices: [DeviceKey: [Netaddr4]] = [:]
  /// The devices that the client will be asked to drop once it has returned their layouts.
  private var retirement: Retirement?

  var count: Int { devices.count }

  mutating func add(_ device: DeviceKey, choosing server: RegisteredDataServer) {
    guard devices.count < Self.limit || devices[device] != nil else { return }
    devices[device] = server.addresses
  }

  /// Whether the client should drop its devices because a data server is stopping.
  /// - Parameter reachable: the addresses of all data servers that still reply.
  func shouldRetire(for server: RegisteredDataServer, reachable: Set<Netaddr4>) -> Bool {
    // A client processes no callbacks while it destroys its sessions, which takes minutes if one of
    // its data servers does not respond. Such a client keeps all its devices.
    devices.values.contains { !Set(server.addresses).isDisjoint(with: $0) }
      && devices.values.allSatisfy { !reachable.isDisjoint(with: $0) }
  }

  /// Retires all devices of the client as soon as the given layouts are gone.
  /// - Returns: the notices to send now.
  mutating func retire(after layouts: Set<StateidOther>, of clientid: Clientid4) -> [DeviceNotice] {
    retirement = Retirement(layouts: layouts, devices: (retirement?.devices ?? []) + devices.keys)
    devices = [:]
    return finishRetirement(of: clientid)
  }

  /// Records that a layout no longer names a retired device.
  /// - Returns: the notices to send now.
  mutating func release(_ layout: LayoutState) -> [DeviceNotice] {
    guard retirement?.layouts.remove(layout.stateid.other) != nil else { return [] }
    return finishRetirement(of: layout.clientid)
  }

  mutating func cancelRetirement() { retirement = nil }

  private mutating func finishRetirement(of clientid: Clientid4) -> [DeviceNotice] {
    guard let finished = retirement, finished.layouts.isEmpty else { return [] }
    retirement = nil
    return stride(from: 0, to: finished.devices.count, by: Self.namedDeviceLimit).map { start in
      let named = finished.devices[start...].prefix(Self.namedDeviceLimit)
      return DeviceNotice(clientid: clientid, deviceids: named.map(\.deviceid))
    }
  }
}

extension ClientTable {
  /// Records that a client received a device that selects a data server, and asked to be notified
  /// when the device is deleted.
  public mutating func add(
    device: DeviceKey, choosing server: RegisteredDataServer, of clientid: Clientid4
  ) {
    self[creating: clientid].devices.add(device, choosing: server)
  }
}
