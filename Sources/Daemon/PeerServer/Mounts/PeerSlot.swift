import NFSState
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS

/// Makes the peer's own calls in a mount's session. Use it only within `MountSession.withPeerSlot`.
struct PeerSlot: Sendable {
  /// How often a call is sent while the MDS asks for a delay, and the pause in between.
  private static let attemptLimit = 100
  private static let retryInterval = Duration.milliseconds(100)
  private static let versionAttributes = Bitmap4(attributes: [
    FATTR4.CHANGE, FATTR4.SIZE, FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY,
  ])

  let mounts: MountServer
  let session: MountSession
  let relay: Relay

  /// Renews the client's lease at the MDS.
  func renew() async { _ = try? await call(.renewal, as: .none) { _ in } }

  /// Opens a file at the MDS that the peer has opened by itself, and checks that the version which
  /// the peer assumed for it was still current then.
  /// - Throws: the status for the call that needs the open.
  func reopen(_ stateid: StateidOther) async throws(Nfsstat4) {
    guard let open = mounts.store.withTable({ $0.open(stateid, of: session.clientid) }),
      open.isLocal
    else { return }
    let (upstream, isMixed): (Stateid4, Bool)
    do throws(Nfsstat4) {
      var results = try await call(on: open) {
        $0.append(PROXY_REOPEN.self, PROXY_REOPEN4args(owner: open.key.owner))
        $0.append(GETATTR.self, GETATTR4args(attrRequest: Self.versionAttributes))
      }
      guard let reopened = try? results.next(PROXY_REOPEN.self),
        let current = try? FileAttributes(decoding: results.next(GETATTR.self).objAttributes)
      else { throw .NFS4ERR_SERVERFAULT }
      (upstream, isMixed) = (reopened, await !isIntact(open, reopened, current))
    } catch {
      // The call continues with the pinned contents, or learns that its session has ended.
      if session.hasEnded || mounts.store.withTable({ $0.removed[open.key.handle] != nil }) {
        return
      }
      throw error
    }
    if mounts.store.withTable({ $0.reopened(open.key, as: upstream, isMixed: isMixed) }) { return }
    _ = try? await call(on: open) {
      $0.append(CLOSE.self, CLOSE4args(seqid: 0, openStateid: upstream))
    }
  }

  /// Whether a client may continue an open with the file's current contents.
  ///
  /// It may after any change that followed the open, as with any NFS server. That test compares the
  /// server's clock with the peer's. After an earlier change, everything that the client can have
  /// read must be unchanged, as it is after `touch` or an append.
  private func isIntact(_ open: MountOpen, _ stateid: Stateid4, _ current: FileAttributes) async
    -> Bool
  {
    guard let assumed = open.assumption, let changed = current.timeMetadata,
      let size = current.size,
      size != assumed.file.size || current.timeModify != assumed.file.modified,
      (changed.seconds, changed.nseconds) < (assumed.openedAt.seconds, assumed.openedAt.nseconds)
    else { return true }
    guard size >= assumed.file.size else { return false }
    if let pinned = assumed.pinned { return await matches(pinned, at: 0, of: open, stateid) }
    // The OPEN has loaded the first block, so there is normally something to compare.
    var isVerified = false
    let (reader, contents) = (mounts.reader, assumed.contents)
    for offset in stride(from: 0, to: contents.size, by: reader.blocks.blockBytes) {
      let range = contents.range(offset: offset, count: reader.blocks.blockBytes).range
      guard let read = reader.read(contents.object, range), reader.isLocal(read) else { continue }
      let loaded = await withCheckedContinuation { done in
        reader.load(read) { done.resume(returning: (try? $0.get())?.slices) }
      }
      guard let loaded, await matches(loaded.joined(), at: offset, of: open, stateid) else {
        return false
      }
      isVerified = true
    }
    return isVerified
  }

  private func matches(
    _ expected: ByteBuffer, at offset: UInt64, of open: MountOpen, _ stateid: Stateid4
  ) async -> Bool {
    var rest = expected
    while rest.readableBytes > 0 {
      let arguments = READ4args(
        stateid: Stateid4(seqid: 0, other: stateid.other),
        offset: offset + UInt64(expected.readableBytes - rest.readableBytes),
        count: UInt32(rest.readableBytes))
      guard var results = try? await call(on: open, { $0.append(READ.self, arguments) }),
        let data = try? results.next(READ.self).data.joined(), data.readableBytes > 0,
        data == rest.readSlice(length: data.readableBytes)
      else { return false }
    }
    return true
  }

  /// Runs operations on an open file, as the user who opened it.
  private func call(on open: MountOpen, _ build: (inout CompoundBuilder) -> Void)
    async throws(Nfsstat4) -> CompoundResults
  {
    var results = try await call(.reopen, as: open.opener) { builder in
      builder.append(PUTFH.self, PUTFH4args(object: open.key.handle))
      build(&builder)
    }
    _ = try? results.next(PUTFH.self)
    return results
  }

  /// - Returns: the results after those of SEQUENCE, if all operations have succeeded.
  private func call(
    _ reason: RelayReason, as user: RPCPrincipal, _ build: (inout CompoundBuilder) -> Void
  ) async throws(Nfsstat4) -> CompoundResults {
    let connection = relay.connection
    let caller = Caller(
      principal: user, address: connection.remoteHost,
      isPrivileged: connection.identity.hasReservedPort, transport: connection.identity.transport)
    var status = Nfsstat4.NFS4_OK
    for _ in 0..<Self.attemptLimit {
      var builder = CompoundBuilder(minorversion: session.minorversion)
      builder.append(
        SEQUENCE.self, session.nextSequence(isBehind: status == .NFS4ERR_SEQ_MISORDERED))
      build(&builder)
      guard connection.channel.isActive, let compound = RelayedCompound(builder.finish()) else {
        break
      }
      let reply = await withCheckedContinuation { done in
        connection.eventLoop.execute {
          mounts.send(compound, as: user.credential, by: caller, on: relay, reason) {
            done.resume(returning: $0.results)
          }
        }
      }
      guard let reply, var results = try? CompoundResults(reply) else { break }
      status = results.status
      switch status {
      case .NFS4_OK:
        _ = try? results.next(SEQUENCE.self)
        return results
      case .NFS4ERR_SEQ_MISORDERED, .NFS4ERR_SEQ_FALSE_RETRY, .NFS4ERR_RETRY_UNCACHED_REP: continue
      case .NFS4ERR_DELAY, .NFS4ERR_GRACE: try? await Task.sleep(for: Self.retryInterval)
      default: throw status
      }
    }
    throw .NFS4ERR_DELAY
  }
}

extension RPCPrincipal {
  /// A credential that stands for this principal.
  fileprivate var credential: OpaqueAuth {
    guard case .sys(let uid, let gid, let gids) = self else { return .none }
    return AuthsysParms(uid: uid, gid: gid, gids: gids).credential
  }
}
