import NFSClient
import NFSv4

/// A load of READs on one file.
public struct ReadLoad: Sendable {
  /// The destination of the READs.
  public enum Route: String, CaseIterable, Codable, Sendable {
    /// The server that was specified, without requesting a layout.
    case direct
    /// The data server that the file's layout names.
    case layout
  }

  /// The file's path, relative to the server's root.
  public var path: String
  public var route: Route
  /// The size of each READ.
  public var readBytes: Int
  public var access: LoadPlan.Access
  public var connectionCount: Int
  /// The number of READs in flight per connection.
  public var slotCount: Int
  public var seconds: Double

  public init(
    path: String, route: Route, readBytes: Int, access: LoadPlan.Access, connectionCount: Int,
    slotCount: Int, seconds: Double
  ) {
    self.path = path
    self.route = route
    self.readBytes = readBytes
    self.access = access
    self.connectionCount = connectionCount
    self.slotCount = slotCount
    self.seconds = seconds
  }

  /// Opens the file and creates the sessions, blocking the calling thread.
  /// - Parameter copy: a local copy for verifying the data, or nil to skip verification.
  /// - Throws: `ClientError.unusable` if the file is shorter than one READ or differs in size from
  ///   `copy`, or the error of a connection or a call.
  public func prepare(
    _ server: ServerAddress, as identity: ClientIdentity, copy: FileCopy?
  ) throws -> Load {
    let client = SessionFactory(server, as: identity)
    let opener = try client.session(slotCount: 1)
    let source = try ReadSource(path, route: route, client: client, opener: opener)
    let file = source.file
    guard file.size >= readBytes else {
      throw ClientError.unusable("\(path) has \(file.size) bytes, fewer than one READ")
    }
    if let copy, copy.bytes.count != file.size {
      throw ClientError.unusable(
        "the copy has \(copy.bytes.count) bytes, and \(path) has \(file.size): another file?")
    }
    let sessions = try (0..<connectionCount).map { _ in
      try source.reader.session(slotCount: slotCount)
    }
    var plan = LoadPlan(
      turns: [[source.step(readBytes: readBytes)]], slotCount: slotCount, seconds: seconds)
    plan.access = access
    plan.fileBytes = Int(clamping: file.size)
    let load = Load(plan, over: sessions, copy: copy, opener: opener)
    if route == .layout { load.dataServer = source.reader.server }
    return load
  }
}

/// An open file, and where its READs go.
struct ReadSource {
  let file: PlainSession.OpenFile
  let reader: SessionFactory
  private let handle: NfsFh4

  /// - Parameter opener: a session of `client`.
  init(_ path: String, route: ReadLoad.Route, client: SessionFactory, opener: PlainSession) throws {
    let (name, directory) = try opener.parent(of: path)
    file = try opener.open(name, in: directory)
    guard route == .layout else {
      reader = client
      handle = file.handle
      return
    }
    let location: (server: ServerAddress, handle: NfsFh4)
    do {
      location = try opener.layout(of: file)
    } catch ClientError.status(.NFS4ERR_BADLAYOUT, _) {
      // An idle MDS serves a large file itself until a second client wants it.
      var other = client.identity
      other.owner.ownerid += " (second)".utf8
      defer { try? SessionFactory.forget(other, at: client.server) }
      let session = try SessionFactory(client.server, as: other).session(slotCount: 1)
      _ = try session.layout(of: session.open(name, in: directory))
      location = try opener.layout(of: file)
    }
    reader = SessionFactory(location.server, as: client.identity, role: .data)
    handle = location.handle
  }

  func step(readBytes: Int) -> LoadStep {
    var step = LoadStep(identity: reader.identity) { builder in
      builder.append(PUTFH.self, PUTFH4args(object: handle))
      builder.append(
        READ.self,
        READ4args(
          stateid: Stateid4(seqid: 0, other: file.stateid.other), offset: 0,
          count: UInt32(clamping: readBytes)))
    }
    step.readBytes = readBytes
    return step
  }
}
