import NFSClient
import NFSv4

/// The client that sets up the state for a load. It uses only the first slot until a load takes
/// over all slots.
public typealias PlainSession = PlainClient<PlainSocket>

extension PlainSession {
  /// A file that is open for reading.
  public struct OpenFile: Sendable {
    public let handle: NfsFh4
    public let stateid: Stateid4
    /// The size in bytes.
    public let size: UInt64
  }

  /// The number of slots that a load may use.
  var slotCount: Int { session.slots.count }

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
    let (file, attributes) = try open(
      Self.open(name, owner: "load"), from: directory, getting: Bitmap4(attributes: [FATTR4.SIZE]))
    return OpenFile(handle: file.handle, stateid: file.stateid, size: attributes.size ?? 0)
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
    guard let layout = try fileLayout(LAYOUTGET4args(reading: file.stateid), of: file.handle) else {
      throw ClientError.unusable("the layout has no segment")
    }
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
