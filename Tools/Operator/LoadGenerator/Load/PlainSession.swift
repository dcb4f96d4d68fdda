import NFSClient
import NFSv4
import NIOCore

/// A session of a `PlainClient`. It uses only the first slot until a load takes over all slots.
public final class PlainSession: BlockingClient {
  /// A file that is open for reading.
  public struct OpenFile: Sendable {
    public let handle: NfsFh4
    public let stateid: Stateid4
    /// The size in bytes.
    public let size: UInt64
  }

  let socket: PlainSocket
  let identity: ClientIdentity
  private(set) var raw: RawSession
  /// The number of slots that a load may use.
  var slotCount: Int { raw.slots.count }

  init(_ raw: RawSession, socket: PlainSocket, identity: ClientIdentity) {
    self.raw = raw
    self.socket = socket
    self.identity = identity
  }

  /// Sends one COMPOUND that starts with SEQUENCE.
  /// - Throws: `ClientError` if an operation fails, also after 600 attempts, or if the reply is
  ///   malformed; or a socket error.
  public func call<Value>(_ build: (inout CompoundBuilder) -> Void, read: Reader<Value>) throws
    -> Value
  {
    try withClientErrors {
      var results = try CompoundResults(socket.compound(raw.request(build), as: identity.user))
      _ = try results.next(SEQUENCE.self)
      return try read(&results)
    }
  }

  func reclaimComplete() throws {
    do {
      try perform(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false))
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
    // Each name has its own COMPOUND, because the session limits the number of operations.
    try path.split(separator: "/").reduce(lookup("", in: nil)) { try lookup(String($1), in: $0) }
  }

  /// Returns the last name of a path, and the filehandle of its directory.
  func parent(of path: String) throws -> (name: String, directory: NfsFh4) {
    let names = path.split(separator: "/").map(String.init)
    guard let name = names.last else { throw ClientError.unusable("the path has no file name") }
    return (name, try lookup(names.dropLast().joined(separator: "/")))
  }

  /// Opens a file for reading.
  /// - Throws: `ClientError` if the server refuses the open, or a socket error.
  public func open(_ name: String, in directory: NfsFh4) throws -> OpenFile {
    try walk([], from: directory) { builder in
      builder.append(OPEN.self, Self.open(name, owner: "load"))
      builder.append(GETFH.self, Void4())
      builder.append(
        GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.SIZE])))
    } read: { results throws(CompoundError) in
      let stateid = try results.next(OPEN.self).stateid
      let handle = try results.next(GETFH.self).object.detached()
      let size = try results.attributes().size ?? 0
      return OpenFile(handle: handle, stateid: stateid, size: size)
    }
  }

  /// Reads the first 4 KiB of a file.
  /// - Throws: `ClientError` if the READ fails.
  public func read(_ handle: NfsFh4, _ stateid: Stateid4) throws {
    try read(handle, Stateid4(seqid: 0, other: stateid.other), count: 4096)
  }

  /// Opens a file for writing, waiting until conflicting delegations and layouts are returned.
  /// - Throws: `ClientError` if the server refuses the open, or a socket error.
  @discardableResult
  public func openForWriting(
    _ name: String, in directory: NfsFh4, access: UInt32 = OPEN4.SHARE_ACCESS_WRITE
  ) throws -> Stateid4 {
    var arguments = Self.open(name, owner: "writer")
    arguments.shareAccess = access
    return try perform(OPEN.self, arguments, on: directory).stateid
  }

  public static func open(_ name: String, owner: String) -> OPEN4args {
    OPEN4args(.null(Array(name.utf8)), owner: StateOwner4(clientid: 0, owner: Array(owner.utf8)))
  }

  /// Returns the data server and filehandle from a file's layout.
  /// - Throws: `ClientError` if no layout is available.
  public func layout(of file: OpenFile) throws -> (server: ServerAddress, handle: NfsFh4) {
    let request = LAYOUTGET4args(reading: file.stateid)
    let segments = try perform(LAYOUTGET.self, request, on: file.handle).layout
    guard let content = segments.first?.content, content.type == .NFSV4_1_FILES else {
      throw ClientError.unusable("the layout is not a file layout")
    }
    let layout = try NfsvFileLayout4(xdr: content.body)
    let arguments = GETDEVICEINFO4args(
      deviceId: layout.deviceid, layoutType: .NFSV4_1_FILES, maxcount: 1 << 20,
      notifyTypes: Bitmap4())
    let device = try perform(GETDEVICEINFO.self, arguments).deviceAddr
    let addresses = try NfsvFileLayoutDsAddr4(xdr: device.addrBody)
    guard let index = addresses.stripeIndices.first, Int(index) < addresses.multipathDsList.count,
      let server = addresses.multipathDsList[Int(index)].lazy.compactMap({ ServerAddress($0) })
        .first
    else { throw ClientError.unusable("the layout's device has no address") }
    return (server, layout.fhList.first ?? file.handle)
  }
}
