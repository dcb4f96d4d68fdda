import NFSClient
import NFSv4
import NIOCore

/// A session of a `PlainClient`. It uses only the first slot until a load takes over all slots.
public final class PlainSession {
  /// A file that is open for reading.
  public struct OpenFile: Sendable {
    public let handle: NfsFh4
    public let stateid: Stateid4
    /// The size in bytes.
    public let size: UInt64

    public init(handle: NfsFh4, stateid: Stateid4, size: UInt64) {
      self.handle = handle
      self.stateid = stateid
      self.size = size
    }
  }

  let channel: PlainChannel
  let identity: ClientIdentity
  let sessionid: Sessionid4
  /// The number of slots that a load may use.
  let slotCount: Int
  /// The last sequence ID sent on the first slot.
  private(set) var sequenceid: UInt32 = 0

  init(
    channel: PlainChannel, identity: ClientIdentity, sessionid: Sessionid4, slotCount: Int
  ) {
    self.channel = channel
    self.identity = identity
    self.sessionid = sessionid
    self.slotCount = max(1, slotCount)
  }

  /// Sends one COMPOUND that starts with SEQUENCE.
  /// - Throws: `ClientError` if an operation fails, also after 600 attempts, or if the reply is
  ///   malformed; or a socket error.
  public func call<Value>(
    _ build: (inout CompoundBuilder) -> Void,
    read: (inout CompoundResults) throws(CompoundError) -> Value
  ) throws -> Value {
    try channel.call(as: identity.user) { builder in
      sequenceid &+= 1
      builder.append(
        SEQUENCE.self,
        SEQUENCE4args(
          sessionid: sessionid, sequenceid: sequenceid, slotid: 0, highestSlotid: 0,
          cachethis: false))
      build(&builder)
    } read: { results throws(CompoundError) in
      _ = try results.next(SEQUENCE.self)
      return try read(&results)
    }
  }

  func reclaimComplete() throws {
    do {
      try call { builder in
        builder.append(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false))
      } read: { results throws(CompoundError) in
        _ = try results.next(RECLAIM_COMPLETE.self)
      }
    } catch ClientError.status(.NFS4ERR_COMPLETE_ALREADY, operation: _) {
      // Another session of the same client has already sent it.
    }
  }

  /// Renews the lease by sending SEQUENCE alone.
  /// - Throws: `ClientError` if the server refuses or its reply is malformed, or a socket error.
  public func renew() throws {
    try call { _ in
    } read: { _ in
    }
  }

  /// Returns the filehandle for a path.
  /// - Parameter path: a slash-separated path from the server's root.
  /// - Throws: `ClientError` if a component cannot be looked up, or a socket error.
  public func lookup(_ path: String) throws -> NfsFh4 {
    let names = path.split(separator: "/").map { Component4($0.utf8) }
    var handle = try call { builder in
      builder.append(PUTROOTFH.self, Void4())
      builder.append(GETFH.self, Void4())
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTROOTFH.self)
      return try results.next(GETFH.self).object.detached()
    }
    for name in names {
      let parent = handle
      handle = try call { builder in
        builder.append(PUTFH.self, PUTFH4args(object: parent))
        builder.append(LOOKUP.self, LOOKUP4args(objname: name))
        builder.append(GETFH.self, Void4())
      } read: { results throws(CompoundError) in
        _ = try results.next(PUTFH.self)
        _ = try results.next(LOOKUP.self)
        return try results.next(GETFH.self).object.detached()
      }
    }
    return handle
  }

  /// Opens a file for reading.
  /// - Throws: `ClientError` if the server refuses the open, or a socket error.
  public func open(_ name: String, in directory: NfsFh4) throws -> OpenFile {
    try call { builder in
      builder.append(PUTFH.self, PUTFH4args(object: directory))
      builder.append(OPEN.self, Self.open(name, owner: "load"))
      builder.append(GETFH.self, Void4())
      builder.append(
        GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.SIZE])))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      let stateid = try results.next(OPEN.self).stateid
      let handle = try results.next(GETFH.self).object.detached()
      let size = try results.attributes().size ?? 0
      return OpenFile(handle: handle, stateid: stateid, size: size)
    }
  }

  /// Reads the first 4 KiB of a file.
  /// - Throws: `ClientError` if the READ fails.
  public func read(_ handle: NfsFh4, _ stateid: Stateid4) throws {
    try call { builder in
      builder.append(PUTFH.self, PUTFH4args(object: handle))
      builder.append(
        READ.self,
        READ4args(stateid: Stateid4(seqid: 0, other: stateid.other), offset: 0, count: 4096))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      _ = try results.next(READ.self)
    }
  }

  /// Opens a file for writing, waiting until conflicting delegations and layouts are returned.
  /// - Throws: `ClientError` if the server refuses the open, or a socket error.
  @discardableResult
  public func openForWriting(
    _ name: String, in directory: NfsFh4, access: UInt32 = OPEN4.SHARE_ACCESS_WRITE
  ) throws -> Stateid4 {
    var arguments = Self.open(name, owner: "writer")
    arguments.shareAccess = access
    return try call { builder in
      builder.append(PUTFH.self, PUTFH4args(object: directory))
      builder.append(OPEN.self, arguments)
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      return try results.next(OPEN.self).stateid
    }
  }

  public static func open(_ name: String, owner: String) -> OPEN4args {
    OPEN4args(
      seqid: 0, shareAccess: OPEN4.SHARE_ACCESS_READ, shareDeny: OPEN4.SHARE_DENY_NONE,
      owner: StateOwner4(clientid: 0, owner: Array(owner.utf8)), openhow: .nocreate,
      claim: .null(Component4(name.utf8)))
  }

  /// Returns the data server and filehandle from a file's layout.
  /// - Throws: `ClientError` if no layout is available.
  public func layout(of file: OpenFile) throws -> (server: ServerAddress, handle: NfsFh4) {
    let segments = try call { builder in
      builder.append(PUTFH.self, PUTFH4args(object: file.handle))
      builder.append(LAYOUTGET.self, PnfsClient.layoutget(file.stateid))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      return try results.next(LAYOUTGET.self).layout
    }
    guard let content = segments.first?.content, content.type == .NFSV4_1_FILES else {
      throw ClientError.unusable("the layout is not a file layout")
    }
    let layout = try NfsvFileLayout4(xdr: content.body)
    let device = try call { builder in
      builder.append(
        GETDEVICEINFO.self,
        GETDEVICEINFO4args(
          deviceId: layout.deviceid, layoutType: .NFSV4_1_FILES, maxcount: 1 << 20,
          notifyTypes: Bitmap4()))
    } read: { results throws(CompoundError) in
      try results.next(GETDEVICEINFO.self).deviceAddr
    }
    let addresses = try NfsvFileLayoutDsAddr4(xdr: device.addrBody)
    guard let index = addresses.stripeIndices.first, Int(index) < addresses.multipathDsList.count,
      let server = addresses.multipathDsList[Int(index)].lazy.compactMap({ ServerAddress($0) })
        .first
    else { throw ClientError.unusable("the layout's device has no address") }
    return (server, layout.fhList.first ?? file.handle)
  }
}
