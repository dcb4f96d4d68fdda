import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

/// Runs long copies in slices after COPY has been answered, and reports the result by CB_OFFLOAD.
final class BackgroundCopier<FileSystem: VirtualFileSystem>: StateAccess {
  let serverState: ServerState<FileSystem>
  private let fileSystem: FileSystem
  private let sessions: SessionService
  private let barrier: ChangeBarrier<FileSystem>
  private let counters: MetadataCounters
  private let capabilities: FileSystemCapabilities<FileSystem.Object, FileSystem.OpenFile>

  init(
    serverState: ServerState<FileSystem>, sessions: SessionService,
    barrier: ChangeBarrier<FileSystem>,
    counters: MetadataCounters
  ) {
    self.serverState = serverState
    self.fileSystem = serverState.fileSystem
    self.sessions = sessions
    self.barrier = barrier
    self.counters = counters
    self.capabilities = serverState.capabilities
  }

  /// The source or the destination of a COPY or CLONE.
  struct Side {
    let object: FileSystem.Object
    let file: FileSystem.OpenFile
    let isSpecial: Bool
  }

  /// The resources of a running asynchronous copy.
  private struct LongCopy: Sendable {
    let stateid: Stateid4
    let request: CopyRequest
    let caller: Caller
    let source: FileSystem.OpenFile
    let target: FileSystem.OpenFile
    let queue: UInt64
    /// The value to pass to `endChange`. Until then no state is granted on the target.
    let changed: ChangeBarrier<FileSystem>.Change
  }

  /// Starts a copy that continues after the reply to COPY.
  /// - Returns: the reply, or nil if the copy must be synchronous because the client has no
  ///   backchannel, a stateid is a special one, or too many copies are running.
  /// - Throws: the errors of `beginChange`.
  func copyInBackground(
    _ arguments: COPY4args, count: UInt64, _ pair: (source: Side, target: Side),
    _ context: inout Context
  ) throws(Nfsstat4) -> COPY4resok? {
    let (clientid, ticket) = (context.clientid, context.ticket)
    guard !pair.source.isSpecial, !pair.target.isSpecial,
      sessions.withTable({ $0.hasBackchannel(clientid) })
    else { return nil }
    let request = CopyRequest(
      clientid: clientid, source: pair.source.object.handle.detached(),
      target: pair.target.object.handle.detached(), sourceOffset: arguments.srcOffset,
      targetOffset: arguments.dstOffset, count: count)
    let stateid = try context.resolve(arguments.dstStateid)
    let changed = try barrier.beginChange(of: [pair.target.object], isAdmitted: true, &context)
    let verifier = serverState.writeVerifier
    let begun = withState {
      $0.copies.begin(
        request, by: stateid, verifier: verifier, grantedBy: CallID(ticket), locks: $0.locks,
        in: &$0.index)
    }
    guard let begun, begun.isNew else {
      barrier.endChange(of: changed)
      return begun.map { Self.copyResult($0.copy) }
    }
    let copy = LongCopy(
      stateid: begun.copy.stateid, request: request, caller: context.caller,
      source: pair.source.file, target: pair.target.file,
      queue: exportQueue(between: pair.source.object.exportID, pair.target.object.exportID),
      changed: changed)
    serverState.scheduler.runInBackground(copy.queue) { self.copyNextSlice(with: copy) }
    return Self.copyResult(begun.copy)
  }

  private static func copyResult(_ copy: BackgroundCopy) -> COPY4resok {
    COPY4resok(
      response: WriteResponse4(
        callbackId: copy.stateid, count: 0, committed: .UNSTABLE4, writeverf: copy.verifier),
      requirements: CopyRequirements4(consecutive: true, synchronous: false))
  }

  /// Copies one slice and schedules the next.
  private func copyNextSlice(with copy: LongCopy) {
    let request = copy.request
    let slice = Result { () throws(Nfsstat4) -> UInt64 in
      let done = try withState { state throws(Nfsstat4) in try state.beginSlice(of: copy.stateid) }
      // The client may have lost access to an export since the last slice.
      _ = try fileSystem.object(request.source, for: copy.caller)
      _ = try fileSystem.object(request.target, for: copy.caller)
      return try capabilities.copying().copy(
        from: copy.source, at: request.sourceOffset + done, to: copy.target,
        at: request.targetOffset + done, count: request.count - done)
    }
    if case .success(let count) = slice { counters.wrote(Int(clamping: count)) }
    let (continues, directives) = withState { $0.copies.endSlice(of: copy.stateid, slice) }
    if continues {
      return serverState.scheduler.runInBackground(copy.queue) { self.copyNextSlice(with: copy) }
    }
    barrier.endChange(of: copy.changed)
    issue(directives)
  }
}
