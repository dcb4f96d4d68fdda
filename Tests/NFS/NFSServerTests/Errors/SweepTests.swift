import NFSServer
import NFSSessions
import NFSState
import NFSv4
import Testing

/// Runs every operation under each common error condition.
@Suite struct SweepTests {
  /// Runs a sweep in which each operation must return exactly one error.
  private func sweep(
    _ sweep: Sweep, _ status: (SampleOperation) throws -> Nfsstat4
  ) throws {
    #expect(!sweep.trials.isEmpty)
    for (operation, errors) in sweep.trials {
      let status = try status(operation)
      #expect(errors == [ValidErrors.name(status)], "\(operation.name): \(status)")
    }
  }

  @Test("truncated arguments fail with NFS4ERR_BADXDR for every operation")
  func malformed() throws {
    try sweep(.malformed) { try Stage().statusWithoutArguments(of: $0) }
  }

  @Test("an operation outside a session fails with NFS4ERR_OP_NOT_IN_SESSION")
  func outsideSession() throws {
    try sweep(.outsideSession) { operation in
      let stage = try Stage()
      var builder = CompoundBuilder(minorversion: 2)
      operation.append(&builder, .anonymous)
      return try stage.reply(builder.finish(), operationCount: 1).status
    }
  }

  @Test("an operation that must be alone fails with NFS4ERR_NOT_ONLY_OP if it is not")
  func notAlone() throws {
    try sweep(.notAlone) { operation in
      let stage = try Stage()
      var builder = CompoundBuilder(minorversion: 2)
      operation.append(&builder, .anonymous)
      builder.append(PUTROOTFH.self, Void4())
      return try stage.reply(builder.finish(), operationCount: 1).status
    }
  }

  @Test("a retransmitted operation runs once and gets an identical reply")
  func twice() throws {
    for operation in SampleOperation.all where operation.place != .alone {
      let (first, second, isDoneTwice) = try Stage().sendTwice(operation)
      #expect(first != nil && first == second && !isDoneTwice, "\(operation.name)")
    }
  }

  @Test("an operation that lacks its filehandle fails with NFS4ERR_NOFILEHANDLE")
  func noFilehandle() throws {
    try sweep(.noFilehandle) { operation in
      let stage = try Stage()
      let request = stage.client.request { operation.append(&$0, .anonymous) }
      return try stage.reply(request, operationCount: 2).status
    }
  }

  @Test("an operation whose result cannot fit fails with REP_TOO_BIG or REP_TOO_BIG_TO_CACHE")
  func tooBig() throws {
    try sweep(.tooBig) { operation in
      try Stage(maxResponseBytes: 1000).status(of: operation, within: 1000, isKept: false)
    }
    try sweep(.tooBigToCache) { operation in
      try Stage(maxCachedResponseBytes: 1000).status(of: operation, within: 1000, isKept: true)
    }
  }

  @Test("an unsupported operation fails with NFS4ERR_NOTSUPP, with or without a filehandle")
  func unsupported() throws {
    try sweep(.unsupported) { try Stage().status(of: $0) }
    #expect(Set(Sweep.unsupported.trials.map(\.operation.name)) == SampleOperation.unsupported)
  }

  @Test("an unknown stateid fails with NFS4ERR_BAD_STATEID")
  func unknownStateid() throws {
    let madeUp = Stateid4(seqid: 1, other: StateidOther(high: 0x0100_0000_0000_4711, low: 1))
    try sweep(.unknownStateid) { try Stage().status(of: $0, madeUp) }
  }

  @Test("an outdated open stateid fails with NFS4ERR_OLD_STATEID")
  func previousStateid() throws {
    try sweep(.previousStateid) { operation in
      let stage = try Stage()
      let first = try stage.client.open(stage.file, access: 1).stateid
      #expect(try stage.client.open(stage.file, access: 3).stateid.other == first.other)
      return try stage.status(of: operation, first)
    }
  }

  @Test("the stateid of a revoked delegation fails with NFS4ERR_DELEG_REVOKED")
  func revokedDelegation() throws {
    try sweep(.revokedDelegation) { operation in
      let stage = try Stage()
      let delegation = try #require(try stage.client.open(stage.file).delegationStateid)
      let other = try TestClient(stage.server, "other")
      #expect(status { try other.open(stage.file, access: 2) } == .NFS4ERR_DELAY)
      stage.server.pass(.seconds(Int64(TestServer.leaseSeconds) + 1))
      #expect(stage.server.tick() == [stage.client.clientid])
      return try stage.status(of: operation, delegation)
    }
  }

  @Test("reading with a write-only open fails with NFS4ERR_OPENMODE")
  func notForReading() throws {
    try sweep(.notForReading) { operation in
      let stage = try Stage()
      return try stage.status(of: operation, try stage.client.open(stage.file, access: 2).stateid)
    }
  }

  @Test("reading without an open fails with NFS4ERR_LOCKED if an open denies reading")
  func denied() throws {
    try sweep(.denied) { operation in
      let stage = try Stage()
      try TestClient(stage.server, "other").open(stage.file, deny: OPEN4.SHARE_DENY_READ)
      return try stage.status(of: operation)
    }
  }

  @Test("an operation on the wrong file type fails with the error for that type")
  func wrongType() throws {
    for (operation, errors) in Sweep.wrongType.trials {
      for error in errors {
        let stage = try Stage()
        let object =
          switch error {
          case "ISDIR": stage.folder
          case "SYMLINK": stage.link
          case "NOTDIR": stage.file
          default: stage.fifo
          }
        let status = try stage.status(of: operation, on: object)
        #expect(ValidErrors.name(status) == error, "\(operation.name)")
      }
    }
  }

  @Test("file system errors are returned to the client")
  func fileSystem() throws {
    for (operation, errors) in Sweep.fileSystem.trials {
      for error in errors {
        let stage = try Stage()
        // LOCK needs an open stateid; the other operations use the anonymous one.
        let stateid =
          operation.name == "LOCK"
          ? try stage.client.open(stage.file).stateid : Stateid4.anonymous
        let fault = try #require(Nfsstat4.allCases.first { ValidErrors.name($0) == error })
        stage.server.tree.fault.withLock { $0 = fault }
        #expect(try stage.status(of: operation, stateid) == fault, "\(operation.name)")
      }
    }
  }

  @Test("an operation that could conflict with a reclaim fails with NFS4ERR_GRACE")
  func grace() throws {
    let writer = ReclaimRecord(key: ReclaimKey(ownerid: [9], uid: 0), excludes: .opens)
    let past = TestPast(
      history: ReclaimHistory(records: [writer], leaseSeconds: TestServer.leaseSeconds))
    try sweep(.grace) { try Stage(past: past).status(of: $0) }
  }
}
