import ClusterWire
import Coherence
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS
import XDR

/// The records in the journal of a ``MountStore``.
extension MountTable.Change: XDRCodable {
  init(from decoder: inout XDRDecoder) throws(XDRError) {
    switch try decoder.uint32() {
    case 1: self = try .client(decoder.uint64(), decoder.optional(MountClient.init(from:)))
    case 2:
      let key = try MountOpen.Key(from: &decoder)
      self = .open(key, try decoder.optional { d throws(XDRError) in try MountOpen(key, from: &d) })
    case 3: self = try .pin(.init(from: &decoder), decoder.optional(Pin.init(from:)))
    case 4:
      self = try .unsettled(
        .init(from: &decoder),
        decoder.optional { d throws(XDRError) in .init(source: try d.optional(ObjectName.decode)) })
    default: throw .badValue("kind of change")
    }
  }

  func encode(to encoder: inout XDREncoder) {
    switch self {
    case .client(let clientid, let client):
      encoder.uint32(1)
      encoder.uint64(clientid)
      encoder.optional(client) { $0.encode(to: &$1) }
    case .open(let key, let open):
      encoder.uint32(2)
      key.encode(to: &encoder)
      encoder.optional(open) { $0.encode(to: &$1) }
    case .pin(let key, let pin):
      encoder.uint32(3)
      key.encode(to: &encoder)
      encoder.optional(pin) { $0.encode(to: &$1) }
    case .unsettled(let key, let pending):
      encoder.uint32(4)
      key.encode(to: &encoder)
      encoder.optional(pending) { $1.optional($0.source) { $0.encode(to: &$1) } }
    }
  }
}

extension MountClient: XDRCodable {
  init(from decoder: inout XDRDecoder) throws(XDRError) {
    clientid = try decoder.uint64()
    owner = try ClientOwner4(from: &decoder)
    caller = try Caller.decode(&decoder)
    sessions = try decoder.array(limit: 1024) { d throws(XDRError) in
      try Session(id: .init(from: &d), minorversion: d.uint32(), channel: .init(from: &d))
    }
  }

  func encode(to encoder: inout XDREncoder) {
    encoder.uint64(clientid)
    owner.encode(to: &encoder)
    caller.encode(to: &encoder)
    encoder.array(sessions) { session, encoder in
      session.id.encode(to: &encoder)
      encoder.uint32(session.minorversion)
      session.channel.encode(to: &encoder)
    }
  }
}

extension MountOpen {
  fileprivate init(_ key: Key, from decoder: inout XDRDecoder) throws(XDRError) {
    try self.init(
      key: key, stateid: Stateid4(from: &decoder), opener: Caller.decode(&decoder),
      upstream: decoder.optional(StateidOther.init(from:)), localCount: decoder.uint32(),
      awaitsReclaim: decoder.bool(), isUsedAtMDS: decoder.bool(), isOutdated: decoder.bool(),
      verdict: .init(rawValue: decoder.uint32()), statedChange: decoder.uint64())
  }

  fileprivate func encode(to encoder: inout XDREncoder) {
    stateid.encode(to: &encoder)
    opener.encode(to: &encoder)
    encoder.optional(upstream) { $0.encode(to: &$1) }
    encoder.uint32(localCount)
    for flag in [awaitsReclaim, isUsedAtMDS, isOutdated] { encoder.bool(flag) }
    encoder.uint32(verdict?.rawValue ?? .max)
    encoder.uint64(statedChange)
  }
}

extension Pin: XDRCodable {
  init(from decoder: inout XDRDecoder) throws(XDRError) {
    guard let object = try Directory(.init(from: &decoder), named: .decode(&decoder)) else {
      throw .badValue("pinned file")
    }
    file = object.file
    access = Access4(rawValue: try decoder.uint32())
    contents = .saved([try decoder.opaque(limit: Int(PROXY_REOPEN.fileLimitBytes))].joined())
    since = MonotonicClock.now()
  }

  func encode(to encoder: inout XDREncoder) {
    DirectoryObject(directory: file.entry, class: file.permissions.value).encode(to: &encoder)
    file.source.encode(to: &encoder)
    encoder.uint32(access.rawValue)
    encoder.opaqueSlices([data])
  }
}

extension ObjectName {
  fileprivate static func decode(_ decoder: inout XDRDecoder) throws(XDRError) -> Self {
    let object = try ObjectID(wire: NfsFh4(from: &decoder).bytes, change: decoder.uint64())
    guard let name = object.name else { throw .badValue("name of an object") }
    return name
  }

  fileprivate func encode(to encoder: inout XDREncoder) {
    NfsFh4(ObjectID.named(self).wire).encode(to: &encoder)
    encoder.uint64(low)
  }
}

extension Caller {
  /// A credential that stands for the principal.
  var credential: OpaqueAuth {
    guard case .sys(let uid, let gid, let gids) = principal else { return .none }
    return AuthsysParms(uid: uid, gid: gid, gids: gids).credential
  }

  fileprivate static func decode(_ decoder: inout XDRDecoder) throws(XDRError) -> Self {
    let (credential, origin) = try (OpaqueAuth(from: &decoder), RELAY1args(from: &decoder))
    return Caller(
      principal: (try? RPCPrincipal(credential)) ?? RPCPrincipal.none, address: origin.address,
      isPrivileged: origin.isPrivileged, transport: origin.transport)
  }

  fileprivate func encode(to encoder: inout XDREncoder) {
    credential.encode(to: &encoder)
    RELAY1args(address: address, isPrivileged: isPrivileged, transport: transport ?? .plain)
      .encode(to: &encoder)
  }
}
