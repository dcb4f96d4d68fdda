import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Placement
import XDR

extension MetadataOperations {
  /// Runs GETDEVICEINFO, whose NFS4ERR_TOOSMALL reply includes the required size.
  func performGetdeviceinfo(
    _ run: inout CompoundRun, _ context: inout Context, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    var neededBytes: UInt32 = 0
    do throws(OperationFailure) {
      try run.run(GETDEVICEINFO.self, &encoder) { a throws(Nfsstat4) in
        try getdeviceinfo(a, context, neededBytes: &neededBytes)
      }
    } catch {
      guard error.status == .NFS4ERR_TOOSMALL else { throw error }
      var refusal = XDREncoder()
      GETDEVICEINFO.encodeRefusal(.NFS4ERR_TOOSMALL, mincount: neededBytes, to: &refusal)
      throw OperationFailure(.NFS4ERR_TOOSMALL, refusal: refusal.finishContiguous())
    }
  }

  /// GETDEVICEINFO (RFC 8881 §18.40). Lists all registered data servers, each as its own multipath
  /// entry. The stripe indices select the one that the layout chose for this client.
  ///
  /// If there are more than a stock client accepts, the list holds the best ones for this client.
  /// If the layout's data server has left or may no longer be offered to this client, the best one
  /// is selected instead. The layout is already being recalled, but a client that finds no device
  /// stops using layouts for two minutes.
  /// - Parameter neededBytes: set to the size that NFS4ERR_TOOSMALL reports.
  func getdeviceinfo(
    _ arguments: GETDEVICEINFO4args, _ context: Context, neededBytes: inout UInt32
  ) throws(Nfsstat4) -> GETDEVICEINFO4resok {
    guard arguments.layoutType == policy.layoutDriver.type else {
      throw .NFS4ERR_UNKNOWN_LAYOUTTYPE
    }
    let key = DeviceKey(arguments.deviceId)
    guard key.instance == routing.instance else { throw .NFS4ERR_NOENT }
    let clientid = context.clientid
    let isRestricted = withState { $0.layoutUsage[clientid]?.restriction != nil }
    let client = selector.location(of: context.caller.address, isRestricted: isRestricted)
    guard let (servers, index) = device(key, for: client) else { throw .NFS4ERR_NOENT }
    // Echo both notification types, or a stock client drops the device with its last layout.
    let notification = arguments.notifyTypes.intersection(Bitmap4(0b110))
    if notification.contains(bit: Int(NotifyDeviceidType4.NOTIFY_DEVICEID4_DELETE.rawValue)) {
      withState { $0.index.clients.add(device: key, choosing: servers[index], of: clientid) }
    }
    // A maxcount of 0 requests only the notifications (RFC 8881 §18.40.3).
    guard arguments.maxcount > 0 else {
      return GETDEVICEINFO4resok(
        deviceAddr: DeviceAddr4(layoutType: policy.layoutDriver.type, addrBody: ByteBuffer()),
        notification: notification)
    }
    let device = policy.layoutDriver.deviceAddress(
      servers: servers.map { $0.multipathList(for: client.address) }, selected: index)
    neededBytes = UInt32(truncatingIfNeeded: device.xdr.readableBytes)
    guard neededBytes <= arguments.maxcount else { throw .NFS4ERR_TOOSMALL }
    let chosen = servers[index]
    let now = now()
    let isRemote =
      Ranking.distance(from: client, to: chosen.candidate).map { $0 > .sameNode } ?? true
    withState {
      $0.layoutUsage[clientid]?.resolvedDevice(of: chosen.id, isRemote: isRemote, now: now)
    }
    return GETDEVICEINFO4resok(deviceAddr: device, notification: notification)
  }

  /// Returns the data servers that a device lists, and the index of the selected one.
  private func device(
    _ key: DeviceKey, for client: ClientLocation
  ) -> (servers: [RegisteredDataServer], index: Int)? {
    let limit = policy.layoutDriver.deviceListLimit
    return withState { state in
      let named = state.devices.servers[key.dataServer]
      guard named != nil || state.devices.wasRegistered(key.dataServer) else { return nil }
      let isValid = named.flatMap { Ranking.allowedDistance(from: client, to: $0.candidate) } != nil
      let areTooMany = state.devices.servers.count > limit
      let ranked =
        !isValid || areTooMany ? Ranking.ranked(state.devices.candidates, for: client) : []
      guard let chosen = isValid ? key.dataServer : ranked.first?.id else { return nil }
      var ids = state.devices.servers.keys.sorted()
      if areTooMany {
        var listed: Set<UInt64> = []
        let preferred = ([chosen] + ranked.map(\.id) + ids).filter { listed.insert($0).inserted }
        ids = Array(preferred.prefix(limit))
      }
      return ids.firstIndex(of: chosen).map { (ids.compactMap { state.devices.servers[$0] }, $0) }
    }
  }
}
