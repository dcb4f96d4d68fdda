import ClusterWire
import NFSv4
import NIOCore
import ONCRPC
import PeerDirectories
import Support
import VFS
import XDR

/// The records of a ``MountStore``. Format 2 is a journal of the kinds 1 to 4, and format 3 has
/// the kinds 5 and 6 instead of 3 and 4.
extension MountTable.Change: XDRCodable {
  init(from decoder: inout XDRDecoder) throws(XDRError) {
    let kind = try decoder.uint32()
    guard kind != 1 else {
      self = try .client(decoder.uint64(), decoder.optional(MountClient.init(from:)))
      return
    }
    let key = try MountOpen.Key(from: &decoder)
    switch kind {
    case 2:
      self = .open(key, try decoder.optional { d throws(XDRError) in try MountOpen(key, from: &d) })
    case 3: self = .pin(key, try decoder.optional(Pin.init(journaled:)))
    case 5: self = .pin(key, try decoder.optional(Pin.init(record:)))
    case 4, 6:
      self = .unsettled(
        key,
        try decoder.optional { d throws(XDRError) in
          guard try d.bool() else { return .init() }
          return try .init(source: kind == 4 ? ObjectName(journaled: &d) : ObjectName(record: &d))
        })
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
      encoder.record(2, key, open, limitBytes: MountOpen.recordLimitBytes) { $0.encode(to: &$1) }
    case .pin(let key, let pin):
      encoder.record(5, key, pin, limitBytes: pin?.recordLimitBytes ?? 0) { $0.encode(to: &$1) }
    case .unsettled(let key, let pending):
      encoder.record(6, key, pending, limitBytes: 4 + ObjectName.recordLimitBytes) {
        $1.bool($0.source != nil)
        $0.source?.encodeRecord(to: &$1)
      }
    }
  }

  /// Encodes it in format 2.
  func encodeForJournal(to encoder: inout XDREncoder) {
    switch self {
    case .client, .open: encode(to: &encoder)
    case .pin(let key, let pin):
      encoder.uint32(3)
      key.encode(to: &encoder)
      encoder.optional(pin) { pin, encoder in
        var entry = pin.file.entry
        entry.member = nil
        DirectoryObject(directory: entry, class: pin.file.permissions.value).encode(to: &encoder)
        pin.file.source.encodeForJournal(to: &encoder)
        encoder.uint32(pin.access.rawValue)
        encoder.opaqueSlices([pin.data])
      }
    case .unsettled(let key, let pending):
      encoder.uint32(4)
      key.encode(to: &encoder)
      encoder.optional(pending) { $1.optional($0.source) { $0.encodeForJournal(to: &$1) } }
    }
  }
}

extension XDREncoder {
  @inline(__always) fileprivate mutating func record<Value>(
    _ kind: UInt32, _ key: MountOpen.Key, _ value: Value?, limitBytes: Int,
    _ encode: (Value, inout XDRFields) -> Void
  ) {
    fields(limitBytes: 28 + key.owner.count + NFS4.FHSIZE + limitBytes) { fields in
      fields.uint32(kind)
      fields.uint64(key.clientid)
      fields.opaque(key.owner)
      fields.opaque(key.handle.bytes)
      fields.bool(value != nil)
      if let value { encode(value, &fields) }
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
    encoder.fields(limitBytes: Caller.recordLimitBytes) { caller.encode(to: &$0) }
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
      key: key, stateid: Stateid4(from: &decoder), opener: Sender(.decode(&decoder)),
      upstream: decoder.optional(StateidOther.init(from:)), localCount: decoder.uint32(),
      awaitsReclaim: decoder.bool(), isUsedAtMDS: decoder.bool(), isOutdated: decoder.bool(),
      verdict: .init(rawValue: decoder.uint32()), statedChange: decoder.uint64())
  }

  fileprivate static var recordLimitBytes: Int { 64 + Caller.recordLimitBytes }

  fileprivate func encode(to fields: inout XDRFields) {
    stateid.encode(to: &fields)
    opener.caller.encode(to: &fields)
    fields.bool(upstream != nil)
    if let upstream {
      fields.uint64(upstream.high)
      fields.uint32(upstream.low)
    }
    fields.uint32(localCount)
    fields.bool(awaitsReclaim)
    fields.bool(isUsedAtMDS)
    fields.bool(isOutdated)
    fields.uint32(verdict?.rawValue ?? .max)
    fields.uint64(statedChange)
  }
}

extension Pin {
  fileprivate init(record decoder: inout XDRDecoder) throws(XDRError) {
    let file = try ListedFile.decodeRecord(from: &decoder)
    let access = Access4(rawValue: try decoder.uint32())
    self.init(file: file, access: access, saved: try decoder.optional(Self.contents))
  }

  fileprivate init(journaled decoder: inout XDRDecoder) throws(XDRError) {
    let object = try DirectoryObject(from: &decoder)
    guard let file = Directory(object, named: try ObjectName(journaled: &decoder))?.file else {
      throw .badValue("pinned file")
    }
    let access = Access4(rawValue: try decoder.uint32())
    self.init(file: file, access: access, saved: try Self.contents(&decoder))
  }

  private init(file: ListedFile, access: Access4, saved: [ByteBuffer]?) {
    self.init(
      file: file, slices: saved, access: access, since: MonotonicClock.now(), isSaved: saved != nil)
  }

  private static func contents(_ decoder: inout XDRDecoder) throws(XDRError) -> [ByteBuffer] {
    [[try decoder.opaque(limit: Int(PROXY_REOPEN.fileLimitBytes))].joined()]
  }

  fileprivate var recordLimitBytes: Int { file.recordLimitBytes + 16 + (isSaved ? byteCount : 0) }

  fileprivate func encode(to fields: inout XDRFields) {
    file.encodeRecord(to: &fields)
    fields.uint32(access.rawValue)
    fields.bool(isSaved)
    if isSaved { fields.opaque(data) }
  }
}

extension ObjectName {
  fileprivate init(journaled decoder: inout XDRDecoder) throws(XDRError) {
    let object = try ObjectID(wire: NfsFh4(from: &decoder).bytes, change: decoder.uint64())
    guard let name = object.name else { throw .badValue("name of an object") }
    self = name
  }

  fileprivate func encodeForJournal(to encoder: inout XDREncoder) {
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

  fileprivate static var recordLimitBytes: Int { 64 + 4 * AuthsysParms.gidsLimit }

  /// Encodes `credential` and a `RELAY1args` without the allocations of those values.
  fileprivate func encode(to fields: inout XDRFields) {
    if case .sys(let uid, let gid, let gids) = principal {
      fields.uint32(AuthFlavor.sys)
      fields.uint32(UInt32(20 + 4 * gids.count))
      fields.uint64(0)
      fields.uint32(uid)
      fields.uint32(gid)
      fields.uint32(UInt32(gids.count))
      for gid in gids { fields.uint32(gid) }
    } else {
      fields.uint64(0)
    }
    fields.opaque(address.bytes)
    fields.bool(isPrivileged)
    fields.uint32(transport == .mtls ? 2 : transport == .tls ? 1 : 0)
    fields.uint64(0)
  }
}
