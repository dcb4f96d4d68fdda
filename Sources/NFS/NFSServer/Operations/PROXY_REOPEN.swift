import Glibc
import NFSSessions
import NFSv4
import NIOCore
import Support
import VFS

extension MetadataOperations {
  /// PROXY_REOPEN. Opens and closes files for the clients that a peer relays, with the checks and
  /// limits of their own calls. It also updates the access times of the files that they have read.
  func proxyReopen(
    _ arguments: PROXY_REOPEN4args, _ context: Context
  ) throws(Nfsstat4) -> PROXY_REOPEN4resok {
    guard let member = cluster.member(on: context.ticket.connection)?.id else {
      throw .NFS4ERR_PERM
    }
    for handle in arguments.reads {
      guard let object = try? fileSystem.object(handle, for: .server(for: context.caller.address)),
        object.type == .NF4REG,
        let file = try? fileSystem.openUnchecked(object)
      else { continue }
      try? updateAccessTime(of: file, context)
    }
    fileSystem.prepareToOpen(
      arguments.entries.compactMap { entry in
        guard let client = relayedClient(entry.key.clientid, of: member), let opener = entry.opener
        else { return nil }
        return context.acting(for: client, as: opener).map { (entry.key.handle, $0.caller) }
      })
    let results = arguments.entries.map { entry -> PROXY_REOPEN4resok.Result in
      guard let client = relayedClient(entry.key.clientid, of: member) else {
        return .init(.clientEnded)
      }
      guard let opener = entry.opener else { return close(entry.key) }
      guard var asClient = context.acting(for: client, as: opener) else { return .init(.excluded) }
      asClient.isReopening = true
      defer { dropIfGone(asClient) }
      let result = reopen(entry, &asClient)
      // A program on the server may still have a removed file open, and may write or lock it.
      guard result.verdict == .gone, let kept = fileSystem.keepAlive(removed: entry.key.handle)
      else { return result }
      return withExtendedLifetime(kept) { reopen(entry, &asClient) }
    }
    return PROXY_REOPEN4resok(results: results)
  }

  /// Returns a client if it is confirmed and this member relays it.
  func relayedClient(_ clientid: Clientid4, of member: MemberID) -> ClientRecord? {
    let client = sessions.withTable { $0.client(clientid) }
    return client?.isConfirmed == true && client?.relay?.member == member ? client : nil
  }

  private func reopen(_ entry: PROXY_REOPEN4args.Entry, _ context: inout Context)
    -> PROXY_REOPEN4resok.Result
  {
    do throws(Nfsstat4) {
      return try attemptReopen(entry, &context)
    } catch {
      return result(for: error, on: context.current)
    }
  }

  private func attemptReopen(_ entry: PROXY_REOPEN4args.Entry, _ context: inout Context)
    throws(Nfsstat4) -> PROXY_REOPEN4resok.Result
  {
    let object = try object(entry.key.handle, for: context.caller, context)
    context.set(object)
    // The peer keeps its pin only if it learns now that the file was gone before its open.
    try fileSystem.revalidate(object, maxAge: now() - context.began)
    let request = OPEN4args(
      seqid: 0, shareAccess: OPEN4.SHARE_ACCESS_READ, shareDeny: OPEN4.SHARE_DENY_NONE,
      owner: StateOwner4(clientid: context.clientid, owner: entry.key.owner), openhow: .nocreate,
      claim: .fh)
    var result = PROXY_REOPEN4resok.Result(.done)
    result.other = try open(request, &context).stateid.other
    let stateid = Stateid4(seqid: 0, other: result.other)
    guard let pinned = entry.pinned,
      let file = try? permissions.fileForIO(object, stateid, .read, context).file
    else { return result }
    let version = try? fileSystem.version(of: file)
    result.change = version?.change ?? .max
    guard result.change != pinned.change else { return result }
    // A pin gives one whole version to a program whose open came after an unnoticed change. A later
    // change must show, as it does without peers. A filer's timestamps come from another clock.
    if let version, fileSystem.revalidateTime(of: object) == nil,
      Self.age(of: version) < .milliseconds(pinned.ageMilliseconds)
    {
      return result
    }
    let byteCount = Int(min(UInt64(pinned.size), PROXY_REOPEN.fileLimitBytes))
    var start = ByteBuffer()
    start.writeWithUnsafeMutableBytes(minimumWritableBytes: byteCount) {
      (try? fileSystem.read(file, at: 0, into: .init(rebasing: $0[..<byteCount]))) ?? 0
    }
    if xxh3Hash64(start, seed: 0) != pinned.digest { result.verdict = .overwritten }
    return result
  }

  private static func age(of version: ContentVersion) -> Duration {
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    let seconds = Duration.seconds(version.changedAt >> 30)
    let nanoseconds = Duration.nanoseconds(version.changedAt % (1 << 30))
    return Duration(now) - seconds - nanoseconds
  }

  /// - Parameter object: the file, if its export has admitted the client.
  private func result(for failure: Nfsstat4, on object: FileSystem.Object?)
    -> PROXY_REOPEN4resok.Result
  {
    switch failure {
    case .NFS4ERR_STALE, .NFS4ERR_BADHANDLE, .NFS4ERR_FHEXPIRED: return .init(.gone)
    case .NFS4ERR_DELAY, .NFS4ERR_GRACE, .NFS4ERR_STALE_CLIENTID: return .init(.undecided)
    default:
      guard let object else { return .init(.excluded) }
      var result = PROXY_REOPEN4resok.Result(.refused)
      let mask = Bitmap4(attributes: [FATTR4.TIME_MODIFY])
      result.modified = try? fileSystem.attributes(of: object, mask: mask).timeModify
      return result
    }
  }

  /// Closes a file, unless an OPEN of the client has overtaken this request and taken the open
  /// over.
  private func close(_ key: PROXY_REOPEN4args.Key) -> PROXY_REOPEN4resok.Result {
    let owner = StateOwner4(clientid: key.clientid, owner: key.owner)
    let closed = try? withState { state throws(Nfsstat4) in
      guard let stateid = state.opens.existing(key.handle, owner: owner, in: &state.index)?.stateid,
        stateid.seqid == PROXY_REOPEN.seqid
      else { throw .NFS4ERR_BAD_STATEID }
      return try state.close(stateid, clientid: key.clientid, file: key.handle)
    }
    issue(closed?.1 ?? [])
    return .init(.done)
  }
}
