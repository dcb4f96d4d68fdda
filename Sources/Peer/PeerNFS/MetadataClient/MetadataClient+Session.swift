import NFSClient
import NFSv4
import NIOCore
import RPC
import Support

/// Creates a session or reconnects to the existing one.
extension MetadataClient {
  /// Returns the parameters of a peer's session with the MDS.
  static func sessionParameters(owner: ClientOwner4) -> SessionParameters {
    var parameters = SessionParameters(owner: owner, minorversion: 2)
    parameters.exchangeFlags = []
    parameters.sessionFlags = .CONN_BACK_CHAN
    parameters.foreChannel = ChannelAttrs4(
      requestBytes: 64 << 10, replyBytes: (1 << 20) + 4096, cachedBytes: 4096, operations: 8,
      slots: 32)
    parameters.backChannel = ChannelAttrs4(
      requestBytes: 128 << 10, replyBytes: 4096, cachedBytes: 4096, operations: 8, slots: 16)
    parameters.recovery = .probe
    return parameters
  }

  /// Binds the connection to the existing session, or creates a new session.
  /// - Returns: whether a new session was created.
  func ensureSession(on connection: RPCConnection) async throws -> Bool {
    if session.id != nil {
      do {
        try await bind(connection)
        return false
      } catch ConnectionFailure.sessionLost {}
    }
    try await makeSession(on: connection)
    return true
  }

  /// Binds the connection to the session's fore channel and backchannel.
  func bind(_ connection: RPCConnection) async throws {
    guard let sessionid = session.id else { throw ConnectionFailure.sessionLost }
    do {
      try await session.bind(connection)
    } catch ClientError.status(let status, operation: _) where status != .NFS4ERR_DELAY {
      sessionRejected(sessionid, status: status, on: connection)
      throw ConnectionFailure.sessionLost
    }
  }

  private func makeSession(on connection: RPCConnection) async throws {
    let client = try await session.exchangeId(on: connection)
    // A pure data server, such as another peer, would not accept a registration.
    guard !client.flags.contains(.USE_PNFS_DS) || client.flags.contains(.USE_PNFS_MDS) else {
      throw MetadataClientError.serverKnowsNoPeers
    }
    let created = try await session.create(
      for: client.clientid, sequence: client.sequenceid, on: connection)
    state.withLock { $0.isCallbackPathDown = !created.flags.contains(.CONN_BACK_CHAN) }
    logger.info("created a session with the MDS")
  }

  /// Returns a delegation, retrying a limited number of times on NFS4ERR_DELAY.
  func returnDelegation(_ stateid: Stateid4, of file: NfsFh4, attemptsLeft: Int = 20) {
    session.submit(
      ClientSession.Request(isRepeatable: true) { builder in
        builder.append(PUTFH.self, PUTFH4args(object: file))
        builder.append(DELEGRETURN.self, DELEGRETURN4args(delegStateid: stateid))
      } completion: { result in
        guard case .success(let results) = result, results.status == .NFS4ERR_DELAY,
          attemptsLeft > 1
        else { return }
        self.group.any().scheduleTask(in: .milliseconds(200)) {
          self.returnDelegation(stateid, of: file, attemptsLeft: attemptsLeft - 1)
        }
      })
  }
}

extension MetadataClient: SessionDelegate {
  package func leaseRenewed(sentAt: Instant) { grants.lease.renewed(sentAt: sentAt) }

  package func bindingLost(on connection: RPCConnection) {
    state.withLock { $0.isCallbackPathDown = true }
  }

  package func sessionRejected(
    _ sessionid: Sessionid4, status: Nfsstat4, on connection: RPCConnection
  ) {
    logger.notice(
      "the MDS no longer has this peer's session", metadata: ["status": "\(status)"])
    sessionLost(sessionid)
  }
}
