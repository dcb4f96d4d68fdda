import NFSClient
import NFSv4
import NIOCore

/// A READ that is being routed to a data server or the MDS.
struct PendingRead: Sendable {
  var file: PnfsClient.OpenFile
  var offset: UInt64
  var count: UInt32
  /// Whether the READ must go to the MDS without requesting a layout.
  var isForMetadataServer = false
  /// How often the MDS has delayed the READ or rejected its stateid.
  var retryCount = 0
  var completion: @Sendable (Result<PnfsClient.ReadReply, ClientError>) -> Void
}

/// READs, including a stock client's handling of data server errors.
extension PnfsClient {
  /// Sends one READ through the file's layout, or to the MDS if no layout is available. May be
  /// called on any thread.
  /// - Parameters:
  ///   - count: the number of bytes. It is cut at the end of a stripe unit and at the server's
  ///     maximum READ size.
  ///   - completion: called once, on an event loop. It fails only if the fallback to the MDS fails
  ///     too.
  public func read(
    _ file: OpenFile, at offset: UInt64, count: UInt32,
    completion: @escaping @Sendable (Result<ReadReply, ClientError>) -> Void
  ) {
    attempt(PendingRead(file: file, offset: offset, count: count, completion: completion))
  }

  /// Sends one READ and waits for the reply, which may have fewer than `count` bytes.
  /// - Throws: `ClientError` if the fallback to the MDS fails too.
  public func read(_ file: OpenFile, at offset: UInt64, count: UInt32) async throws -> ReadReply {
    try await withCheckedThrowingContinuation { continuation in
      read(file, at: offset, count: count) { continuation.resume(with: $0) }
    }
  }

  /// The maximum number of READs waiting for one layout, device or connection. Others go to the
  /// MDS.
  static let waitingLimit = 4096
  /// The maximum number of data server sessions. Further data servers are not used.
  static let serverLimit = 1024
  /// The maximum number of retries of a READ at the MDS.
  static let retryLimit = 600

  private func attempt(_ read: PendingRead) {
    let now = NIODeadline.now()
    let (next, back) = state.withLock { state -> (Next, LayoutTable.Return?) in
      guard !state.isClosed else { return (.closed, nil) }
      if read.isForMetadataServer || read.file.isForMetadataServer {
        return (.metadataServer(state.stateid(of: read.file)), nil)
      }
      return state.next(for: read, now: now)
    }
    if let back { returnLayout(back) }
    switch next {
    case .dataServer(let target): send(read, to: target)
    case .metadataServer(let stateid): sendToMetadataServer(read, stateid: stateid)
    case .askLayout(let stateid): askLayout(read.file, stateid: stateid)
    case .askDevice(let id): askDevice(id)
    case .connect(let server, let device): connect(server, of: device)
    case .wait: break
    case .closed: read.completion(.failure(.closed))
    }
  }

  /// Retries the READs that were waiting for a layout, device or connection.
  private func wake(_ awaited: Awaited, isForMetadataServer: Bool = false) {
    let reads = state.withLock { $0.waiting.removeValue(forKey: awaited) ?? [] }
    for var read in reads {
      if isForMetadataServer { read.isForMetadataServer = true }
      attempt(read)
    }
  }

  // MARK: Layouts, devices and connections

  private func askLayout(_ file: OpenFile, stateid: Stateid4) {
    mds.session.submit(
      ClientSession.Request(credential: identity.user) { builder in
        builder.append(PUTFH.self, PUTFH4args(object: file.handle))
        builder.append(LAYOUTGET.self, LAYOUTGET4args(reading: stateid))
      } completion: { result in
        let outcome = Self.second(PUTFH.self, LAYOUTGET.self, of: result)
        let now = NIODeadline.now()
        let isGranted = self.state.withLock { state -> Bool in
          switch outcome {
          case .success(let resok): return state.layouts.granted(file.handle, resok, now: now)
          case .failure(let error):
            var status = Nfsstat4.NFS4ERR_BADLAYOUT
            if case .status(let known, operation: _) = error { status = known }
            state.layouts.refused(file.handle, status, now: now)
            state.counters.layoutsRefused += 1
            return false
          }
        }
        // Without a layout, the waiting READs go to the MDS. Only later READs request one again.
        self.wake(.layout(file.handle), isForMetadataServer: !isGranted)
      })
  }

  private func askDevice(_ id: Deviceid4) {
    mds.session.submit(
      ClientSession.Request(credential: identity.machine) { builder in
        builder.append(
          GETDEVICEINFO.self,
          GETDEVICEINFO4args(
            deviceId: id, layoutType: .NFSV4_1_FILES, maxcount: 1 << 20,
            notifyTypes: Bitmap4(0b110)))
      } completion: { result in
        let outcome = Self.first(GETDEVICEINFO.self, of: result)
        let now = NIODeadline.now()
        self.state.withLock { state in
          switch outcome {
          case .success(let resok): state.devices.resolved(id, resok, now: now)
          case .failure: state.devices.failed(id, now: now)
          }
        }
        self.wake(.device(id))
      })
  }

  private func connect(_ server: ServerAddress, of device: Deviceid4) {
    var configuration = ServerLink.Configuration(server: server, identity: identity, role: .data)
    configuration.socketExecutor = mds.configuration.socketExecutor
    let link = ServerLink(configuration, group: group, logger: logger)
    Task {
      do {
        link.setLease(seconds: self.state.withLock { $0.leaseSeconds })
        try await link.start()
        let isWanted = self.state.withLock { state in
          guard !state.isClosed else { return false }
          state.servers[server] = .ready(link)
          state.counters.dataServerSessions += 1
          return true
        }
        if !isWanted { await link.close() }
      } catch {
        self.logger.debug(
          "cannot connect to a data server", metadata: ["server": "\(server)", "error": "\(error)"])
        let now = NIODeadline.now()
        self.state.withLock { state in
          state.servers[server] = nil
          state.devices.failed(device, now: now)
        }
      }
      self.wake(.server(server))
    }
  }

  private func returnLayout(_ layout: LayoutTable.Return) {
    state.withLock { $0.counters.layoutsReturned += 1 }
    mds.session.submit(
      ClientSession.Request(credential: identity.user) { builder in
        builder.append(PUTFH.self, PUTFH4args(object: layout.file))
        builder.append(LAYOUTRETURN.self, Self.layoutreturn(layout))
      } completion: { _ in
        // Ignore errors: a layout that the server no longer knows needs no return.
      })
  }

  // MARK: Data servers

  private func send(_ read: PendingRead, to target: DataServerRead) {
    target.link.session.submit(
      ClientSession.Request(credential: identity.user) { builder in
        builder.append(PUTFH.self, PUTFH4args(object: target.handle))
        builder.append(
          READ.self,
          READ4args(stateid: target.stateid, offset: read.offset, count: target.count))
      } completion: { result in
        self.settle(read, target, Self.second(PUTFH.self, READ.self, of: result))
      })
  }

  private func settle(
    _ read: PendingRead, _ target: DataServerRead, _ outcome: Result<READ4resok, ClientError>
  ) {
    let verdict: ReadVerdict =
      switch outcome {
      case .success: .done
      case .failure(let error): ReadVerdict(error)
      }
    let now = NIODeadline.now()
    let back = state.withLock { state -> LayoutTable.Return? in
      let file = read.file.handle
      let id = target.layout.id
      if case .failure(let error) = outcome { state.record(error) }
      let isWantedBack = state.layouts.finish(file, id: id)
      switch verdict {
      case .done:
        state.counters.dataServerReads += 1
        if case .success(let resok) = outcome {
          state.counters.dataServerBytes += resok.data.first?.readableBytes ?? 0
        }
      case .pause, .readElsewhere: break
      case .dropLayout: state.layouts.drop(file, id: id)
      case .deviceFailed:
        state.devices.failed(target.layout.deviceid, now: now)
        if !target.link.isUsable { state.servers[target.server] = nil }
        return isWantedBack ?? state.layouts.fail(file, id: id, now: now)
      }
      return isWantedBack
    }
    if let back { returnLayout(back) }
    var read = read
    switch (verdict, outcome) {
    case (.done, .success(let resok)):
      let reply = ReadReply(
        data: resok.data.first ?? ByteBuffer(), isEOF: resok.eof, isFromDataServer: true)
      read.completion(.success(reply))
    case (.pause, _):
      let again = read
      group.any().scheduleTask(in: .seconds(15)) { self.attempt(again) }
    default:
      read.isForMetadataServer = true
      attempt(read)
    }
  }

  // MARK: The metadata server

  private func sendToMetadataServer(_ read: PendingRead, stateid: Stateid4) {
    let count = min(read.count, UInt32(clamping: mds.maxReadBytes))
    mds.session.submit(
      ClientSession.Request(credential: identity.user) { builder in
        builder.append(PUTFH.self, PUTFH4args(object: read.file.handle))
        builder.append(READ.self, READ4args(stateid: stateid, offset: read.offset, count: count))
      } completion: { result in
        switch Self.second(PUTFH.self, READ.self, of: result) {
        case .success(let resok):
          let data = resok.data.first ?? ByteBuffer()
          self.state.withLock { state in
            state.counters.metadataServerReads += 1
            state.counters.metadataServerBytes += data.readableBytes
          }
          read.completion(
            .success(ReadReply(data: data, isEOF: resok.eof, isFromDataServer: false)))
        case .failure(let error): self.refused(read, stateid, error)
        }
      })
  }

  private func refused(_ read: PendingRead, _ stateid: Stateid4, _ error: ClientError) {
    guard case .status(let status, operation: _) = error, read.retryCount < Self.retryLimit else {
      return read.completion(.failure(error))
    }
    var read = read
    read.retryCount += 1
    switch status {
    case .NFS4ERR_DELAY, .NFS4ERR_GRACE:
      let again = read
      group.any().scheduleTask(in: .milliseconds(100)) { self.attempt(again) }
    case .NFS4ERR_BAD_STATEID, .NFS4ERR_DELEG_REVOKED, .NFS4ERR_ADMIN_REVOKED, .NFS4ERR_EXPIRED,
      .NFS4ERR_OLD_STATEID:
      // The delegation was recalled or revoked. Retry with the open stateid.
      let open = Stateid4(seqid: 0, other: read.file.stateid.other)
      guard stateid != open else { return read.completion(.failure(error)) }
      state.withLock { state in
        if state.delegations[read.file.handle]?.other == stateid.other {
          state.delegations[read.file.handle] = nil
        }
      }
      attempt(read)
    default: read.completion(.failure(error))
    }
  }

  // MARK: Results

  private static func first<Op: NfsOperation>(
    _ operation: Op.Type, of result: Result<CompoundResults, ClientError>
  ) -> Result<Op.Resok, ClientError> {
    result.decode { results throws(CompoundError) in try results.next(operation) }
  }

  private static func second<First: NfsOperation, Op: NfsOperation>(
    _ before: First.Type, _ operation: Op.Type, of result: Result<CompoundResults, ClientError>
  ) -> Result<Op.Resok, ClientError> {
    result.decode { results throws(CompoundError) in
      _ = try results.next(before)
      return try results.next(operation)
    }
  }
}
