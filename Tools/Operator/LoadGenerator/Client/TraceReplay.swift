import Logging
import NFSClient
import NFSv4
import NIOCore

/// A client that sends the steps of an ``ImportTrace``, one at a time.
public struct TraceReplay {
  private let client: PnfsClient
  private let usesLayouts: Bool
  private var handles: [String: NfsFh4]
  private var files: [String: (file: PnfsClient.OpenFile, isOpen: Bool)] = [:]
  private var listings: [String: (cookie: UInt64, verifier: Verifier4)] = [:]

  /// Whether the MDS referred the client to another server.
  public let isReferred: Bool

  /// Mounts an export, and follows a referral if there is one.
  /// - Parameter export: the name of the export in the server's root directory.
  /// - Throws: the error of connecting, or `ClientError` if a server refuses the mount.
  public static func mount(
    _ export: String, at server: ServerAddress, as identity: ClientIdentity, usesLayouts: Bool,
    group: any EventLoopGroup, logger: Logger
  ) async throws -> TraceReplay {
    var identity = identity
    identity.followsReferrals = true
    let mds = try await PnfsClient.mount(server, as: identity, group: group, logger: logger)
    let name = Component4(export.utf8)
    do {
      let root = try await mds.directory([name])
      return TraceReplay(
        client: mds, usesLayouts: usesLayouts, handles: ["": root], isReferred: false)
    } catch ClientError.status(.NFS4ERR_MOVED, operation: _) {
      let (host, path) = try await location(of: name, at: mds)
      let peer = try await PnfsClient.mount(
        ServerAddress(host: host), as: identity, group: group, logger: logger)
      let root = try await peer.directory(path)
      await mds.unmount()
      return TraceReplay(client: peer, usesLayouts: false, handles: ["": root], isReferred: true)
    }
  }

  /// Returns the first entry of `fs_locations` (RFC 8881 §11.16).
  private static func location(of name: Component4, at mds: PnfsClient) async throws
    -> (host: String, path: [Component4])
  {
    let wanted = GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.FS_LOCATIONS]))
    let location = try await mds.mds.session.call(as: mds.identity.user) { builder in
      builder.append(PUTROOTFH.self, Void4())
      builder.append(LOOKUP.self, LOOKUP4args(objname: name))
      builder.append(GETATTR.self, wanted)
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTROOTFH.self)
      _ = try results.next(LOOKUP.self)
      return try results.attributes().fsLocations?.locations.first
    }
    guard let location, let host = location.servers.first else {
      throw ClientError.unusable("the referral names no server")
    }
    return (host, location.rootpath.map { Component4($0.utf8) })
  }

  /// Sends the steps and pauses for their think times.
  /// - Parameter verify: receives the data of each `read` step.
  /// - Throws: if a step fails, or if the server and the trace disagree on whether a name exists.
  public mutating func run(
    _ trace: ImportTrace, verify: (ImportTrace.Step, ByteBuffer) throws -> Void
  ) async throws {
    let existing = Set([""] + trace.directories).union(trace.files.keys).union(trace.links.keys)
    var pause = Duration.zero
    for step in trace.steps {
      // Timers are too coarse for single steps, so pauses are accumulated.
      pause += .microseconds(step.thinkMicroseconds)
      if pause > .milliseconds(2) {
        let start = ContinuousClock.now
        try await Task.sleep(for: pause)
        pause -= .now - start
      }
      do {
        if let data = try await send(step) { try verify(step, data) }
      } catch ClientError.status(.NFS4ERR_NOENT, operation: _) where !existing.contains(step.path) {
        continue
      }
      guard existing.contains(step.path) else {
        throw ClientError.unusable("\(step.path) should not exist")
      }
    }
  }

  /// Closes the remaining files and unmounts.
  /// - Throws: `ClientError` if the server refuses a close or the session is lost.
  public func unmount() async throws {
    for (file, isOpen) in files.values where isOpen { try await client.close(file) }
    await client.unmount()
  }

  private mutating func send(_ step: ImportTrace.Step) async throws -> ByteBuffer? {
    let path = step.path
    switch step.operation {
    case .lookup: _ = try await lookUp(path)
    case .getattr:
      let arguments = GETATTR4args(attrRequest: PnfsClient.revalidated)
      _ = try await call(GETATTR.self, arguments, on: handle(path))
    case .access: _ = try await call(ACCESS.self, ACCESS4args(access: .READ), on: handle(path))
    case .readlink: _ = try await call(READLINK.self, Void4(), on: handle(path))
    case .readdir: try await list(step)
    case .open: _ = try await open(path)
    case .read: return try await read(path, at: step.offset ?? 0, count: step.count ?? 0)
    case .close:
      if let (file, isOpen) = files[path], isOpen { try await client.close(file) }
      files[path]?.isOpen = false
    }
    return nil
  }

  private func call<Op: NfsOperation & SendableMetatype>(
    _ operation: Op.Type, _ arguments: Op.Arguments, on handle: NfsFh4
  ) async throws -> Op.Resok {
    try await client.mds.session.call(as: client.identity.user) { builder in
      builder.append(PUTFH.self, PUTFH4args(object: handle))
      builder.append(operation, arguments)
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTFH.self)
      return try results.next(operation)
    }
  }

  private mutating func handle(_ path: String) async throws -> NfsFh4 {
    if let known = handles[path] { return known }
    return try await lookUp(path)
  }

  private mutating func parent(of path: String) async throws -> (NfsFh4, Component4) {
    let names = path.split(separator: "/")
    let directory = try await handle(names.dropLast().joined(separator: "/"))
    return (directory, Component4((names.last ?? "").utf8))
  }

  private mutating func lookUp(_ path: String) async throws -> NfsFh4 {
    let (directory, name) = try await parent(of: path)
    let handle = try await client.lookUp(name, in: directory)
    handles[path] = handle
    return handle
  }

  private mutating func open(_ path: String) async throws -> PnfsClient.OpenFile {
    let (directory, name) = try await parent(of: path)
    let file = try await client.open(name, in: directory, wantsLayout: usesLayouts)
    files[path] = (file, true)
    handles[path] = file.handle
    return file
  }

  private mutating func list(_ step: ImportTrace.Step) async throws {
    let (cookie, verifier) = (step.offset == 0 ? nil : listings[step.path]) ?? (0, 0)
    let count = step.count ?? 32_768
    let arguments = READDIR4args(
      cookie: cookie, cookieverf: verifier, dircount: count, maxcount: count,
      attrRequest: PnfsClient.revalidated.union(Bitmap4(attributes: [FATTR4.FILEHANDLE])))
    let page = try await call(READDIR.self, arguments, on: handle(step.path))
    for entry in page.entries {
      let name = String(decoding: entry.name, as: UTF8.self)
      handles[step.path.isEmpty ? name : step.path + "/" + name] =
        try FileAttributes(decoding: entry.attrs).filehandle?.detached()
      listings[step.path] = (entry.cookie, page.cookieverf)
    }
  }

  private mutating func read(_ path: String, at offset: UInt64, count: UInt32) async throws
    -> ByteBuffer
  {
    // The recorded client may have reopened the file locally, under a delegation.
    let delegation = client.state.withLock { [handle = handles[path]] state in
      handle.flatMap { state.delegations[$0] }
    }
    let file: PnfsClient.OpenFile
    if let known = files[path], known.isOpen || delegation != nil {
      file = known.file
    } else {
      file = try await open(path)
    }
    var data = ByteBuffer()
    let end = min(offset + UInt64(count), file.size)
    while offset + UInt64(data.readableBytes) < end {
      let start = offset + UInt64(data.readableBytes)
      let rest = count - UInt32(data.readableBytes)
      let parts: [ByteBuffer]
      if usesLayouts {
        parts = [try await client.read(file, at: start, count: rest).data]
      } else {
        let arguments = READ4args(stateid: delegation ?? file.stateid, offset: start, count: rest)
        parts = try await call(READ.self, arguments, on: file.handle).data
      }
      guard parts.reduce(0, { $0 + data.writeImmutableBuffer($1) }) > 0 else { break }
    }
    return data
  }
}
